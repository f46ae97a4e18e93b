- name: Deployment
  href: deployment.md
- name: Sizing
  href: sizing.md
- name: Kubernetes
  href: kubernetes.md
- name: Migrating from Redis or etcd
  href: migration.md
- name: Backup and restore
  href: backups.md
- name: Runbook
  href: runbook.md
- name: Scaling out
  href: scale-out.md
- name: Recovering a cell
  href: cell-recovery.md
- name: Threat model
  href: threat-model.md
