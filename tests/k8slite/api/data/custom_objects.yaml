# What becomes of custom resources: for each group properties of a schema (and `old`, what the object
# was before an update), then rows of an object, what it becomes or why it is refused, and the fields
# of it that nobody knows. By Kubernetes' source and the cases of its own tests.

fields that nobody knows:
  schema:
    known: {type: object, properties: {a: {type: string}, list: {type: array, items: {type: object, properties: {a: {type: string}}}}}}
    free: {type: object, x-kubernetes-preserve-unknown-fields: true, properties: {strict: {type: object, properties: {a: {type: string}}}}}
    map: {type: object, additionalProperties: {type: object, properties: {a: {type: string}}}}
  rows:
    - [{b: 1, a: 1}, {}, [a, b]]
    - [{known: {a: x, b: 1, list: [{a: x}, {b: 1}]}}, {known: {a: x, list: [{a: x}, {}]}}, ["known.b", "known.list[1].b"]]
    - [{free: {b: {c: 1}, strict: {a: x, b: 1}}}, {free: {b: {c: 1}, strict: {a: x}}}, [free.strict.b]]
    - [{map: {k: {a: x, b: 1}}}, {map: {k: {a: x}}}, [map.k.b]]
    - [{metadata: {name: a, odd: 1}, b: 1}, {metadata: {name: a}}, [metadata.odd, b]]

nulls and defaults:
  schema:
    plain: {type: string}
    given: {type: string, default: x}
    open: {type: string, nullable: true, default: x}
    parent: {type: object, default: {}, properties: {child: {type: integer, default: 1}}}
    list: {type: array, items: {type: object, properties: {a: {type: string, default: b}}}}
    map: {type: object, additionalProperties: {type: string, default: y}}
    strict: {type: object, additionalProperties: {type: string}}
    free: {type: object, x-kubernetes-preserve-unknown-fields: true}
  rows:
    - [{}, {given: x, open: x, parent: {child: 1}}]
    - [{plain: null, given: null, open: null, parent: null}, {given: x, open: null, parent: {child: 1}}]
    - [{given: "", open: "", parent: {child: 0}}, {given: "", open: "", parent: {child: 0}}]
    - [{list: [{}, {a: null}, {a: c}]}, {given: x, open: x, parent: {child: 1}, list: [{a: b}, {a: b}, {a: c}]}]
    - [{map: {k: null, l: z}, strict: {k: null}}, {given: x, open: x, parent: {child: 1}, map: {k: "y", l: z}, strict: {}}]
    - [{free: {k: null}}, {given: x, open: x, parent: {child: 1}, free: {k: null}}]

objects inside:
  schema:
    e: &embedded {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
    plain: {type: object, x-kubernetes-preserve-unknown-fields: true}
    outer: {<<: *embedded, properties: {e: *embedded}}
    list: {type: array, items: *embedded}
  rows:
    - - {e: {apiVersion: g/v1, kind: K, metadata: {name: a, odd: 1, creationTimestamp: null}, spec: {odd: 1}}}
      - {e: {apiVersion: g/v1, kind: K, metadata: {name: a}, spec: {odd: 1}}}
      - [e.metadata.odd]
    - [{plain: {metadata: {odd: 1}}}, {plain: {metadata: {odd: 1}}}]
    - - {outer: {apiVersion: v1, kind: K, metadata: {odd: 1}, e: {apiVersion: v1, kind: K, metadata: {odd: 1}}}}
      - {outer: {apiVersion: v1, kind: K, metadata: {}, e: {apiVersion: v1, kind: K, metadata: {}}}}
      - [outer.e.metadata.odd, outer.metadata.odd]
    - [{e: {}}, ["e.apiVersion: Required value", "e.kind: Required value"]]
    - [{e: {apiVersion: "", kind: ""}}, ['e.apiVersion: Invalid value: "": must not be empty', 'e.kind: Invalid value: "": must not be empty']]
    - [{list: [{apiVersion: a/b/c, kind: K}]}, 'list[0].apiVersion: Invalid value: "a/b/c": unexpected GroupVersion string: a/b/c']
    - [{e: {apiVersion: v1, kind: K, metadata: {name: ..}}}, "e.metadata.name: Invalid value: \"..\": may not be '..'"]
    - [{e: {apiVersion: v1, kind: 1}}, "e.kind: Invalid value: 1: must be a string"]
    - - {e: {apiVersion: v1, kind: K, metadata: {namespace: 42}}}
      - 'e.metadata: Invalid value: {"namespace":42}: json: cannot unmarshal number into Go struct field ObjectMeta.namespace of type string'
    - [{e: {apiVersion: v1, kind: K, metadata: a}}, 'e.metadata: Invalid value: "a": json: cannot unmarshal string into Go value of type v1.ObjectMeta']

defaults of objects inside:
  schema:
    fields:
      type: object
      x-kubernetes-embedded-resource: true
      properties:
        apiVersion: {type: string, default: v1}
        kind: {type: string, default: K}
        metadata: {type: object, properties: {name: {type: string, default: a}, odd: {type: string, default: b}}}
    inside:
      type: object
      x-kubernetes-embedded-resource: true
      properties: {metadata: {type: object, default: {name: a, odd: b}}}
    whole: &whole
      type: object
      x-kubernetes-embedded-resource: true
      x-kubernetes-preserve-unknown-fields: true
      default: &odd {apiVersion: v1, kind: K, metadata: {name: a, odd: b}, odd: b}
    around: {type: object, properties: {whole: *whole}, default: {whole: *odd}}
  rows:
    - - {fields: {metadata: {}}, inside: {apiVersion: v1, kind: K}}
      - fields: {apiVersion: v1, kind: K, metadata: {name: a}}
        inside: {apiVersion: v1, kind: K, metadata: {name: a}}
        whole: &known {apiVersion: v1, kind: K, metadata: {name: a}, odd: b}
        around: {whole: *known}

lists that are sets or maps: &lists
  schema:
    set: {type: array, x-kubernetes-list-type: set, items: {type: string}}
    sets: {type: array, x-kubernetes-list-type: set, items: {type: object, x-kubernetes-map-type: atomic, additionalProperties: {type: integer}}}
    one: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [a], items: {type: object, required: [a], properties: {a: {type: string}, v: {type: string}}}}
    two: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [a, b], items: {type: object, properties: {a: {type: integer}, b: {type: integer}, v: {type: string}}}}
  rows:
    - [{set: [a, b, a, a]}, 'set[2]: Duplicate value: "a"']
    - [{sets: [{a: 1, b: 1}, {a: 1}, {b: 1, a: 1}]}, 'sets[2]: Duplicate value: {"a":1,"b":1}']
    - [{one: [{a: x, v: "1"}, {a: x, v: "2"}]}, 'one[1]: Duplicate value: {"a":"x"}']
    - [{two: [{a: 1, b: 1}, {a: 1, b: 2}, {a: 1}]}, {two: [{a: 1, b: 1}, {a: 1, b: 2}, {a: 1}]}]
    - [{two: [{a: 1}, {a: 1, v: x}]}, 'two[1]: Duplicate value: {"a":1}']

lists that had something twice before:
  <<: *lists
  old: {set: [a, a]}
  rows:
    - [{set: [a, a], one: [{a: x}, {a: x}]}, {set: [a, a], one: [{a: x}, {a: x}]}]

replicas:
  schema:
    spec: {type: object, properties: {replicas: {type: integer}}}
    status: {type: object, properties: {replicas: {type: integer}}}
  scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}
  rows:
    - [{spec: {replicas: 0}}, {spec: {replicas: 0}}]
    - [{spec: {replicas: -1}}, ".spec.replicas: Invalid value: -1: should be a non-negative integer"]
    - [{status: {replicas: 2147483648}}, ".status.replicas: Invalid value: 2147483648: should be less than or equal to 2147483647"]

values and rules:
  schema:
    n: {type: integer, maximum: 10}
    s: {type: string, enum: [a, b]}
    port: {x-kubernetes-int-or-string: true}
    o: {type: object, required: [a], properties: {a: {type: string}}, x-kubernetes-validations: [{rule: "self.a != 'x'", message: no x}]}
  rows:
    - [{n: 10, s: a, port: http}, {n: 10, s: a, port: http}]
    - [{n: 50}, "n: Invalid value: 50: n in body should be less than or equal to 10"]
    - [{n: five}, ['n: Invalid value: "string": n in body must be of type integer: "string"', &unchecked '<nil>: Invalid value: null: some validation rules were not checked because the object was invalid; correct the existing errors to complete validation']]
    - [{o: {a: x}}, 'o: Invalid value: no x']
    - - {o: {}}
      - ["o.a: Required value", *unchecked]
    - [{s: c, o: {a: x}}, ['s: Unsupported value: "c": supported values: "a", "b"', *unchecked]]
    - [{n: 11, o: {a: x}}, ["n: Invalid value: 11: n in body should be less than or equal to 10", 'o: Invalid value: no x']]

what was so before:
  schema:
    n: {type: integer, minimum: 10}
    other: {type: string}
    l: {type: array, maxItems: 1, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: {type: object, required: [k], properties: {k: {type: string}, v: {type: string, maxLength: 2}}}}
    plain: {type: array, items: {type: object, additionalProperties: {type: string, minLength: 3}}}
    map: {type: object, additionalProperties: {type: object, required: [b], properties: {a: {type: string}, b: {type: string}}}}
    rule: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: {type: object, required: [k], properties: {k: {type: string}}}, x-kubernetes-validations: [{rule: self.size() < 2, message: too many}]}
  old: &was
    n: 5
    l: [{k: a, v: long}, {k: b}]
    plain: [{a: x}, {a: y}]
    map: {m: {a: x}}
    rule: [{k: a}, {k: b}]
  rows:
    - [{<<: *was, other: x}, {<<: *was, other: x}]
    - [{n: 4}, "n: Invalid value: 4: n in body should be greater than or equal to 10"]
    - [{l: [{k: b}, {k: a, v: long}]}, {l: [{k: b}, {k: a, v: long}]}]
    - [{l: [{k: b, v: x}, {k: a, v: long}]}, ["l: Too many: 2: must have at most 1 item", &unchecked_too '<nil>: Invalid value: null: some validation rules were not checked because the object was invalid; correct the existing errors to complete validation']]
    - [{l: [{k: a, v: longer}]}, ["l[0].v: Too long: may not be more than 2 bytes", *unchecked_too]]
    - [{l: [{k: a, v: long}]}, {l: [{k: a, v: long}]}]
    - [{plain: [{a: x}, {a: y}]}, {plain: [{a: x}, {a: y}]}]
    - [{plain: [{a: x}]}, 'plain[0].a: Invalid value: "x": plain[0].a in body should be at least 3 chars long']
    - [{map: {m: {a: x}, n: {b: x}}}, {map: {m: {a: x}, n: {b: x}}}]
    - [{map: {m: {a: y}}}, ["map.m.b: Required value", *unchecked_too]]
    - [{rule: [{k: b}, {k: a}]}, {rule: [{k: b}, {k: a}]}]
    - [{rule: [{k: b}, {k: c}]}, 'rule: Invalid value: too many']

rules on changes hold for what stays as well:
  schema:
    fixed: {type: string, x-kubernetes-validations: [{rule: "oldSelf != 'x' || self == 'y'", message: must be y}]}
    once: {type: string, x-kubernetes-validations: [{rule: "!oldSelf.hasValue()", optionalOldSelf: true, message: only once}]}
    other: {type: string}
  old: {fixed: x, once: a}
  rows:
    - [{fixed: x, other: x}, 'fixed: Invalid value: "x": must be y']
    - [{fixed: "y", other: x}, {fixed: "y", other: x}]
    - [{once: a}, 'once: Invalid value: "a": only once']
