- name: Overview
  href: overview.md
- name: Architecture
  href: architecture.md
- name: Guarantees
  href: guarantees.md
- name: Glossary
  href: ../glossary.md
