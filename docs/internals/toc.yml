- name: Overview
  href: index.md
- name: Request paths
  href: request-paths.md
- name: Protocol
  href: protocol.md
- name: Cells
  href: cells.md
- name: Transactions
  href: transactions.md
- name: Snapshots of ranges
  href: snapshots.md
- name: Commit log
  href: commit-log.md
- name: Command groups
  href: command-groups.md
- name: Collections
  href: collections.md
- name: Attached keys, logs and queues
  href: coordination.md
- name: Backups
  href: backups.md
- name: Lua sandbox
  href: lua.md
- name: Protection of the listeners
  href: listeners.md
- name: Akka.Persistence plugins
  href: akka-persistence.md
- name: Akka.NET discovery
  href: akka-discovery.md
- name: Transport
  href: transport.md
- name: Source layout
  href: source-layout.md
- name: Private details of dependencies
  href: dependencies.md
- name: Storage format
  href: storage-format.md
- name: Wire format
  href: wire-format.md
- name: Testing
  href: testing.md
- name: Simulator reference
  href: simulator-reference.md
- name: Fault injection
  href: fault-injection.md
- name: Endurance run
  href: endurance.md
- name: Performance
  href: performance.md
- name: Preparing a release
  href: releasing.md
