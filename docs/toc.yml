- name: Concepts
  href: concepts/
- name: Guides
  href: guides/
- name: Operations
  href: operations/
- name: Reference
  href: reference/
- name: Internals
  href: internals/
- name: Benchmarks
  href: benchmarks/
- name: API
  href: api/
