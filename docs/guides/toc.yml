- name: Using the .NET client
  href: client.md
- name: Connecting Redis clients
  href: redis-clients.md
- name: Setting up ASP.NET Core
  href: aspnet-core.md
- name: Move an ASP.NET Core application from Redis
  href: move-from-redis.md
- name: Move from etcd
  href: move-from-etcd.md
- name: Aspire
  href: aspire.md
- name: Akka.NET clusters
  href: akka.md
- name: Distributed caching
  href: cache.md
- name: Counters
  href: counter.md
- name: Transactions
  href: transactions.md
- name: Lua scripts
  href: lua.md
- name: Distributed locks
  href: lock.md
- name: Leader election
  href: leader.md
- name: Shared configuration
  href: configuration.md
- name: Watching keys
  href: watch.md
- name: Durable logs
  href: log.md
- name: Work queues
  href: queue.md
- name: Publish and subscribe
  href: publish-subscribe.md
- name: Background jobs with Hangfire
  href: hangfire.md
- name: ASP.NET Core sessions
  href: sessions.md
- name: Data Protection keys
  href: data-protection.md
- name: Testing your application
  href: testing.md
- name: Events of an embedded node
  href: node-events.md
- name: Serving clients from an embedded node
  href: embedded-servers.md
