- name: Deployment
  href: deployment.md
- name: Runbook
  href: runbook.md
- name: Threat model
  href: threat-model.md
