# Zensical's configuration for `make site`. The navigation is added from docs/README.md.
site_name: k8slite
site_description: A highly available Kubernetes on one machine, with a chaos laboratory
copyright: Apache-2.0
docs_dir: pages
site_dir: html
theme:
  font: false  # Fonts would come from another host.
  icon:
    logo: lucide/network
  features: [content.code.copy, navigation.footer, navigation.top, search.highlight, toc.follow]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: lucide/sun, name: Use dark colors}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: lucide/moon, name: Use light colors}
extra:
  polyfills: [iframe-worker.js]  # Without a file of this name, Zensical loads one from another host.
extra_css: [site.css]
validation:
  invalid_links: true
  invalid_link_anchors: true
markdown_extensions:
  - attr_list
  - tables
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}  # GitHub's anchors
plugins:
  - search
  - offline
  - mkdocstrings:
      handlers:
        python:
          options:
            filters: ["!^_"]
            inherited_members: true
            line_length: 88
            members_order: source
            merge_init_into_class: true
            preload_modules: [raftkv]
            separate_signature: true
            show_attribute_values: false
            show_if_no_docstring: true
            show_root_full_path: false
            show_root_heading: true
            show_signature_annotations: true
            show_source: false
            show_symbol_type_heading: true
            signature_crossrefs: true
