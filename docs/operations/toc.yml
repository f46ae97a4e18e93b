- name: Deployment
  href: deployment.md
- name: Kubernetes
  href: kubernetes.md
- name: Containers
  href: containers.md
- name: Sizing
  href: sizing.md
- name: Security
  href: security.md
- name: Backup and restore
  href: backups.md
- name: Export and import
  href: export.md
- name: Migrating from Redis
  href: migration.md
- name: Returning to Redis
  href: return-to-redis.md
- name: Migrating from etcd
  href: migration-etcd.md
- name: Restart and upgrade
  href: upgrade.md
- name: Changing the members
  href: membership.md
- name: Disks and eviction
  href: disks.md
- name: Troubleshooting
  href: troubleshooting.md
- name: Recovering from lost data
  href: recovery.md
- name: Scaling out
  href: scale-out.md
- name: Recovering a cell
  href: cell-recovery.md
- name: Threat model
  href: threat-model.md
