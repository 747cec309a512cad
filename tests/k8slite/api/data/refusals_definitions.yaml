# Definitions of custom resources: what kube-apiserver 1.36 says, by its source. Rows as in refusals.yaml.
- path: /apis/apiextensions.k8s.io/v1/customresourcedefinitions
  object:
    metadata: {name: as.x.io}
    spec:
      group: x.io
      scope: Namespaced
      names: {plural: as, kind: A}
      versions:
        - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
  create:
    - [{}]
    - - {"metadata": {"name": "x"}}
      - "metadata.name: Invalid value: \"x\": must be spec.names.plural+\".\"+spec.group"
    - - {"spec": {"group": "X"}}
      - "metadata.name: Invalid value: \"as.x.io\": must be spec.names.plural+\".\"+spec.group"
      - "spec.group: Invalid value: \"X\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
    - - {"spec": {"group": "x"}}
      - "metadata.name: Invalid value: \"as.x.io\": must be spec.names.plural+\".\"+spec.group"
      - "spec.group: Invalid value: \"x\": should be a domain with at least one dot"
    - - {"spec": {"group": null, "scope": null}}
      - "metadata.name: Invalid value: \"as.x.io\": must be spec.names.plural+\".\"+spec.group"
      - "spec.group: Required value"
      - "spec.scope: Required value"
    - - {"spec": {"scope": "Galaxy", "names": {"kind": "a_b", "shortNames": ["A"], "categories": ["B"], "listKind": "a_b"}}}
      - "spec.scope: Unsupported value: \"Galaxy\": supported values: \"Cluster\", \"Namespaced\""
      - "spec.names.singular: Invalid value: \"a_b\": a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')"
      - "spec.names.kind: Invalid value: \"a_b\": may have mixed case, but should otherwise match: a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')"
      - "spec.names.listKind: Invalid value: \"a_b\": may have mixed case, but should otherwise match: a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')"
      - "spec.names.shortNames[0]: Invalid value: \"A\": a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')"
      - "spec.names.listKind: Invalid value: \"a_b\": kind and listKind may not be the same"
      - "spec.names.categories[0]: Invalid value: \"B\": a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')"
    - - {"spec": {"versions": null}}
      - "spec.versions: Invalid value: null: must have exactly one version marked as storage version"
      - "status.storedVersions: Invalid value: null: must have at least one stored version"
    - - {"spec": {"versions": []}}
      - "spec.versions: Invalid value: null: must have exactly one version marked as storage version"
      - "status.storedVersions: Invalid value: null: must have at least one stored version"
    - - {"spec": {"versions": [{"name": "V", "served": true, "storage": false, "deprecationWarning": "x", "schema": {"openAPIV3Schema": {"type": "object"}}}, {"name": "V", "served": true, "storage": false}]}}
      - "spec.versions[1].schema.openAPIV3Schema: Required value"
      - "spec.versions[0].name: Invalid value: \"V\": a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')"
      - "spec.versions[0].deprecationWarning: Invalid value: \"x\": can only be set for deprecated versions"
      - "spec.versions[1].name: Invalid value: \"V\": a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')"
      - "spec.versions: Invalid value: [{\"Name\":\"V\",\"Served\":true,\"Storage\":false,\"Deprecated\":false,\"DeprecationWarning\":\"x\",\"Schema\":null,\"Subresources\":null,\"AdditionalPrinterColumns\":null,\"SelectableFields\":null},{\"Name\":\"V\",\"Served\":true,\"Storage\":false,\"Deprecated\":false,\"DeprecationWarning\":null,\"Schema\":null,\"Subresources\":null,\"AdditionalPrinterColumns\":null,\"SelectableFields\":null}]: must contain unique version names"
      - "spec.versions: Invalid value: [{\"Name\":\"V\",\"Served\":true,\"Storage\":false,\"Deprecated\":false,\"DeprecationWarning\":\"x\",\"Schema\":null,\"Subresources\":null,\"AdditionalPrinterColumns\":null,\"SelectableFields\":null},{\"Name\":\"V\",\"Served\":true,\"Storage\":false,\"Deprecated\":false,\"DeprecationWarning\":null,\"Schema\":null,\"Subresources\":null,\"AdditionalPrinterColumns\":null,\"SelectableFields\":null}]: must have exactly one version marked as storage version"
      - "status.storedVersions: Invalid value: null: must have at least one stored version"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {}}}]}}
      - "spec.validation.openAPIV3Schema.type: Required value: must not be empty at the root"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "string"}}}]}}
      - "spec.validation.openAPIV3Schema.type: Invalid value: \"string\": must be object at the root"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].type: Required value: must not be empty for specified object fields"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "array"}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].items: Required value: must be specified"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "array", "items": {}}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].items.type: Required value: must not be empty for specified array items"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "foo"}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].type: Unsupported value: \"foo\": supported values: \"array\", \"boolean\", \"integer\", \"number\", \"object\", \"string\""
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "additionalProperties": {"type": "string"}}}}]}}
      - "spec.validation.openAPIV3Schema.additionalProperties: Forbidden: must not be used at the root"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"metadata": {"type": "object", "properties": {"labels": {"type": "object"}}}, "kind": {"type": "integer"}, "apiVersion": {"type": "string", "default": "x"}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[kind].type: Invalid value: \"integer\": must be string"
      - "spec.validation.openAPIV3Schema.properties[metadata]: Forbidden: must not specify anything other than name and generateName, but metadata is implicitly specified"
      - "spec.validation.openAPIV3Schema.properties[apiVersion].default: Forbidden: must not be set in top-level apiVersion"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "object", "properties": {"b": {"type": "string"}}, "additionalProperties": {"type": "string"}}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].additionalProperties: Forbidden: additionalProperties and properties are mutual exclusive"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "string", "pattern": "[a", "uniqueItems": true, "nullable": true}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].pattern: Invalid value: \"[a\": must be a valid regular expression, but isn't: error parsing regexp: missing closing ]: `[a`"
      - "spec.validation.openAPIV3Schema.properties[a].uniqueItems: Forbidden: uniqueItems cannot be set to true since the runtime complexity becomes quadratic"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "string"}}, "nullable": true}}}]}}
      - "spec.validation.openAPIV3Schema.nullable: Forbidden: nullable cannot be true at the root"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "string", "x-kubernetes-int-or-string": true, "x-kubernetes-preserve-unknown-fields": true}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-preserve-unknown-fields: Invalid value: true: must be false if x-kubernetes-int-or-string is true"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"x-kubernetes-embedded-resource": true}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].properties: Required value: must not be empty if x-kubernetes-embedded-resource is true without x-kubernetes-preserve-unknown-fields"
      - "spec.validation.openAPIV3Schema.properties[a].type: Required value: must be object if x-kubernetes-embedded-resource is true"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "object", "x-kubernetes-embedded-resource": true}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].properties: Required value: must not be empty if x-kubernetes-embedded-resource is true without x-kubernetes-preserve-unknown-fields"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"x-kubernetes-preserve-unknown-fields": false, "type": "object"}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-preserve-unknown-fields: Invalid value: false: must be true or undefined"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "string"}}, "oneOf": [{"required": ["a"]}, {"properties": {"b": {"type": "string"}}}]}}}]}}
      - "spec.validation.openAPIV3Schema.oneOf[1].properties[b].type: Forbidden: must be empty to be structural"
      - "spec.validation.openAPIV3Schema.properties[b]: Required value: because it is defined in spec.validation.openAPIV3Schema.oneOf[1].properties[b]"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "string"}}, "not": {"description": "x", "default": 1, "x-kubernetes-validations": [{"rule": "true"}]}}}}]}}
      - "spec.validation.openAPIV3Schema.not.default: Forbidden: must be undefined to be structural"
      - "spec.validation.openAPIV3Schema.not.description: Forbidden: must be empty to be structural"
      - "spec.validation.openAPIV3Schema.not.x-kubernetes-validations: Forbidden: must be empty to be structural"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "array", "items": {"type": "object"}, "x-kubernetes-list-type": "map"}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-list-map-keys: Required value: must not be empty if x-kubernetes-list-type is map"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "array", "items": {"type": "object", "properties": {"n": {"type": "string", "nullable": true}}}, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["n", "n", "m"]}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-list-map-keys: Invalid value: [\"n\",\"n\",\"m\"]: must not contain duplicate entries"
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-list-map-keys: Invalid value: [\"n\",\"n\",\"m\"]: entries must all be names of item properties"
      - "spec.validation.openAPIV3Schema.properties[a].items.properties[n].default: Required value: this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property"
      - "spec.validation.openAPIV3Schema.properties[a].items.properties[n].nullable: Forbidden: this property is in x-kubernetes-list-map-keys, so it cannot be nullable"
      - "spec.validation.openAPIV3Schema.properties[a].items.properties[n].default: Required value: this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property"
      - "spec.validation.openAPIV3Schema.properties[a].items.properties[n].nullable: Forbidden: this property is in x-kubernetes-list-map-keys, so it cannot be nullable"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "array", "items": {"type": "object"}, "x-kubernetes-list-type": "set"}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].items.x-kubernetes-map-type: Invalid value: null: must be atomic as item of a list with x-kubernetes-list-type=set"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "array", "items": {"type": "string"}, "x-kubernetes-list-type": "bag"}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-list-type: Unsupported value: \"bag\": supported values: \"atomic\", \"set\", \"map\""
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "object", "x-kubernetes-map-type": "loose", "x-kubernetes-list-type": "set"}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-map-type: Unsupported value: \"loose\": supported values: \"atomic\", \"granular\""
      - "spec.validation.openAPIV3Schema.properties[a].type: Invalid value: \"object\": must be array if x-kubernetes-list-type is specified"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "array", "items": {"type": "string"}, "x-kubernetes-list-map-keys": ["n"]}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-list-type: Required value: must be map if x-kubernetes-list-map-keys is non-empty"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "integer", "default": "x"}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].default: Invalid value: \"string\":  in body must be of type integer: \"string\""
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "object", "default": {"x": 1}, "properties": {"b": {"type": "string"}}}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].default: Invalid value: {\"x\":1}: must not have unknown fields"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "object", "default": {"b": 1}, "properties": {"b": {"type": "string"}}}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].default.b: Invalid value: \"integer\": b in body must be of type string: \"integer\""
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"metadata": {"type": "object", "default": {}}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[metadata].default: Forbidden: must not be set in top-level metadata"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "string", "id": "x", "$ref": "y"}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].id: Forbidden: id is not supported"
      - "spec.validation.openAPIV3Schema.properties[a].$ref: Forbidden: $ref is not supported"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "null"}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].type: Unsupported value: \"null\": supported values: \"array\", \"boolean\", \"integer\", \"number\", \"object\", \"string\""
      - "spec.validation.openAPIV3Schema.properties[a].type: Forbidden: type cannot be set to null, use nullable as an alternative"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "array", "items": [{"type": "string"}]}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].items: Forbidden: items must be a schema object and not an array"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "string", "x-kubernetes-validations": [{"rule": " "}, {"rule": "true", "message": " "}, {"rule": "true\n", "message": "a\nb"}, {"rule": "true &&\ntrue"}, {"rule": "true", "reason": "Why", "fieldPath": ".x"}, {"rule": "true", "messageExpression": " "}]}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-validations[0].rule: Required value: rule is not specified"
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-validations[1].message: Invalid value: \" \": message must be non-empty if specified"
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-validations[2].message: Invalid value: \"a\\nb\": message must not contain line breaks"
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-validations[3].message: Required value: message must be specified if rule contains line breaks"
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-validations[4].reason: Unsupported value: \"Why\": supported values: \"FieldValueDuplicate\", \"FieldValueForbidden\", \"FieldValueInvalid\", \"FieldValueRequired\""
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-validations[4].fieldPath: Invalid value: \".x\": fieldPath must be a valid path"
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-validations[5].messageExpression: Required value: messageExpression must be non-empty if specified"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "string", "x-kubernetes-validations": [{"rule": "self == 1"}, {"rule": "self"}, {"rule": "true", "optionalOldSelf": true}]}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-validations[0].rule: Invalid value: {\"Rule\":\"self == 1\",\"Message\":\"\",\"MessageExpression\":\"\",\"Reason\":null,\"FieldPath\":\"\",\"OptionalOldSelf\":null}: compilation failed: ERROR: <input>:1:6: found no matching overload for '_==_' applied to '(string, int)'\n | self == 1\n | .....^"
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-validations[1].rule: Invalid value: {\"Rule\":\"self\",\"Message\":\"\",\"MessageExpression\":\"\",\"Reason\":null,\"FieldPath\":\"\",\"OptionalOldSelf\":null}: cel expression must evaluate to a bool"
      - "spec.validation.openAPIV3Schema.properties[a].x-kubernetes-validations[2].optionalOldSelf: Invalid value: true: may not be set if oldSelf is not used in rule"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {"type": "array", "items": {"type": "string", "x-kubernetes-validations": [{"rule": "self == oldSelf"}]}}}}}}]}}
      - "spec.validation.openAPIV3Schema.properties[a].items.x-kubernetes-validations[0].rule: Forbidden: estimated rule cost exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)"
      - "spec.validation.openAPIV3Schema.properties[a].items.x-kubernetes-validations[0].rule: Invalid value: \"self == oldSelf\": oldSelf cannot be used on the uncorrelatable portion of the schema within spec.validation.openAPIV3Schema.properties[a]"
      - "spec.validation.openAPIV3Schema.properties[a].items.x-kubernetes-validations[0].rule: Forbidden: contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema"
      - "spec.validation.openAPIV3Schema: Forbidden: x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema exceeds budget by factor of more than 100x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}, "subresources": {"scale": {"specReplicasPath": "spec.x", "statusReplicasPath": ".spec.x", "labelSelectorPath": ".x"}}}]}}
      - "spec.subresources.scale.specReplicasPath: Invalid value: \"spec.x\": must be a simple json path starting with ."
      - "spec.subresources.scale.statusReplicasPath: Invalid value: \".spec.x\": should be a json path under .status"
      - "spec.subresources.scale.labelSelectorPath: Invalid value: \".x\": should be a json path under either .spec or .status"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}, "subresources": {"scale": {}}}]}}
      - "spec.subresources.scale.specReplicasPath: Required value"
      - "spec.subresources.scale.statusReplicasPath: Required value"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "maxProperties": 3}}, "subresources": {"status": {}}}]}}
      - "spec.validation.openAPIV3Schema: Invalid value: {\"type\":\"object\",\"maxProperties\":3}: only [Description Type Format Title Maximum ExclusiveMaximum Minimum ExclusiveMinimum MaxLength MinLength Pattern MaxItems MinItems UniqueItems MultipleOf Required Items Properties ExternalDocs Example XPreserveUnknownFields XValidations] fields are allowed at the root of the schema if the status subresource is enabled"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}, "additionalPrinterColumns": [{"name": "a", "type": "x", "jsonPath": "a", "format": "y"}, {}]}]}}
      - "spec.additionalPrinterColumns[0].type: Invalid value: \"x\": must be one of boolean,date,integer,number,string"
      - "spec.additionalPrinterColumns[0].format: Invalid value: \"y\": must be one of byte,date,date-time,double,float,int32,int64,password"
      - "spec.additionalPrinterColumns[0].JSONPath: Invalid value: \"a\": must be a simple json path starting with ."
      - "spec.additionalPrinterColumns[1].name: Required value"
      - "spec.additionalPrinterColumns[1].type: Required value: must be one of boolean,date,integer,number,string"
      - "spec.additionalPrinterColumns[1].JSONPath: Required value"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}, "selectableFields": [{"jsonPath": ".spec"}, {}]}]}}
      - "spec.selectableFields[0].jsonPath: Invalid value: \".spec\": is an invalid path: does not refer to a valid field"
      - "spec.selectableFields[1].jsonPath: Required value"
    - - {"spec": {"versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}}, {"name": "v2", "served": true, "storage": false, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"a": {}}}}}]}}
      - "spec.versions[1].schema.openAPIV3Schema.properties[a].type: Required value: must not be empty for specified object fields"
    - - {"spec": {"preserveUnknownFields": true}}
      - "spec.preserveUnknownFields: Invalid value: true: cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead"
    - - {"spec": {"conversion": {"strategy": "Webhook"}}}
      - "spec.conversion.webhookClientConfig: Required value: required when strategy is set to Webhook"
      - "spec.conversion.conversionReviewVersions: Required value"
    - - {"spec": {"conversion": {"strategy": "Magic", "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": {"url": "x"}}}}}
      - "spec.conversion.strategy: Unsupported value: \"Magic\": supported values: \"None\", \"Webhook\""
      - "spec.conversion.webhookClientConfig: Forbidden: should not be set when strategy is not set to Webhook"
      - "spec.conversion.conversionReviewVersions: Forbidden: should not be set when strategy is not set to Webhook"
    - - {"spec": {"conversion": {"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v3", "v3"], "clientConfig": {"url": "http://a/b?c#d"}}}}}
      - "spec.conversion.webhookClientConfig.url: Invalid value: \"http\": 'https' is the only allowed URL scheme; desired format: https://host[/path]"
      - "spec.conversion.webhookClientConfig.url: Invalid value: \"d\": fragments are not permitted in the URL"
      - "spec.conversion.webhookClientConfig.url: Invalid value: \"c\": query parameters are not permitted in the URL"
      - "spec.conversion.conversionReviewVersions[1]: Invalid value: \"v3\": duplicate version"
      - "spec.conversion.conversionReviewVersions: Invalid value: [\"v3\",\"v3\"]: must include at least one of v1, v1beta1"
    - - {"spec": {"group": "x.k8s.io"}, "metadata": {"name": "as.x.k8s.io"}}
      - "metadata.annotations[api-approved.kubernetes.io]: Required value: protected groups must have approval annotation \"api-approved.kubernetes.io\", see https://github.com/kubernetes/enhancements/pull/1111"

# As controller-gen writes them, all of it accepted.
- path: /apis/apiextensions.k8s.io/v1/customresourcedefinitions
  object:
    metadata:
      name: things.example.com
      annotations: {controller-gen.kubebuilder.io/version: v0.16.5}
    spec:
      group: example.com
      names: {kind: Thing, listKind: ThingList, plural: things, shortNames: [th], singular: thing}
      scope: Namespaced
      versions:
        - name: v1
          served: true
          storage: true
          subresources: {status: {}, scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}}
          additionalPrinterColumns:
            - {jsonPath: ".status.conditions[?(@.type==\"Ready\")].status", name: Ready, type: string}
            - {jsonPath: .metadata.creationTimestamp, name: Age, type: date, priority: 1}
          selectableFields: [{jsonPath: .spec.class}]
          schema:
            openAPIV3Schema:
              description: A thing.
              type: object
              required: [spec]
              properties:
                apiVersion: {description: Which version., type: string}
                kind: {description: Which kind., type: string}
                metadata: {type: object}
                spec:
                  type: object
                  oneOf: [{required: [class]}, {required: [ports]}]
                  default: {class: small}
                  x-kubernetes-validations:
                    - {rule: "!has(oldSelf.class) || has(self.class)", message: a class stays}
                  properties:
                    class: {type: string, default: small, enum: [small, large], maxLength: 63}
                    replicas: {type: integer, format: int32, minimum: 0, maximum: 9}
                    surge:
                      anyOf: [{type: integer}, {type: string}]
                      default: 25%
                      x-kubernetes-int-or-string: true
                    size:
                      allOf:
                        - anyOf: [{type: integer}, {type: string}]
                        - pattern: ^[0-9]+$
                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                      x-kubernetes-int-or-string: true
                    limits:
                      type: object
                      additionalProperties:
                        anyOf: [{type: integer}, {type: string}]
                        pattern: ^[0-9]+$
                        x-kubernetes-int-or-string: true
                    template: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
                    anything: {x-kubernetes-preserve-unknown-fields: true}
                    ports:
                      type: array
                      maxItems: 16
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys: [port, protocol]
                      items:
                        type: object
                        required: [port]
                        properties:
                          port: {type: integer, format: int32}
                          protocol: {type: string, default: TCP}
                          name:
                            type: string
                            maxLength: 15
                            x-kubernetes-validations: [{rule: self == oldSelf, message: is fixed}]
                    names: {type: array, items: {type: string}, x-kubernetes-list-type: set}
                    selector:
                      type: object
                      x-kubernetes-map-type: atomic
                      properties:
                        matchLabels: {type: object, additionalProperties: {type: string}}
                status:
                  type: object
                  properties:
                    replicas: {type: integer}
                    conditions:
                      type: array
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys: [type]
                      items:
                        type: object
                        required: [status, type]
                        properties:
                          type: {type: string, maxLength: 316, pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$"}
                          status: {type: string, enum: ["True", "False", Unknown]}
                          lastTransitionTime: {type: string, format: date-time}
                          observedGeneration: {type: integer, format: int64, minimum: 0}
  create:
    - [{}]
  update:
    - [{spec: {names: {shortNames: [t]}}}]
    - - {spec: {group: x.io}}
      - 'spec.group: Invalid value: "x.io": field is immutable'
