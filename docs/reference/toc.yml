- name: Limits
  href: limits.md
- name: Known issues
  href: ../known-issues.md
- name: Compatibility
  href: compatibility.md
- name: Command line
  href: cli.md
- name: Commands and options
  href: cli-commands.md
- name: Configuration
  href: configuration.md
- name: Redis protocol
  href: redis-protocol.md
- name: Redis commands
  href: redis-commands.md
- name: Redis library compatibility
  href: redis-compatibility.md
- name: HTTP API
  href: http-api.md
- name: Transaction format
  href: transaction-format.md
- name: Status
  href: status.md
- name: Metrics
  href: metrics.md
- name: Metric list
  href: metric-list.md
- name: Log messages
  href: log-messages.md
- name: Platforms
  href: platforms.md
- name: Scripts
  href: scripts.md
- name: Release artifacts
  href: artifacts.md
- name: Releases
  href: releases.md
- name: kv739
  href: kv739.md
- name: How an import works
  href: import.md
- name: Backup format
  href: backup-format.md
