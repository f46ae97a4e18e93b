using System.Net.Sockets;
using Akka.Actor;
using Akka.Configuration;
using Akka.Remote;
using Firecloud.Actors.Node;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Server;
using Firecloud.Transport;
using Firecloud.Transport.Remoting;

namespace Firecloud.Testing;

/// <summary>One member of a test cluster, which can be stopped and restarted. This class is not thread-safe.</summary>
/// <param name="index">The position of this node in <paramref name="members"/>.</param>
/// <param name="members">The addresses of all members, as host:port.</param>
/// <param name="clock">The clock that measures expirations.</param>
/// <param name="hooks">The hooks of this node, which also hold its data.</param>
internal sealed class TestNode(int index, IReadOnlyList<string> members, TimeProvider clock, NodeTestHooks hooks)
{
    private readonly string _redisAddress = $"127.0.0.1:{PortAllocator.Allocate(1, SocketType.Stream)[0]}";
    private ActorSystem? _system;
    private FirecloudNode? _node;
    private FirecloudServers? _servers;
    private bool _servesRedis;

    public bool IsRunning => _system is not null;

    public Task StartAsync()
    {
        var settings = ConfigurationFactory.ParseString(
            $$"""
            firecloud {
              members = [{{string.Join(", ", members.Select(member => $"\"{member}\""))}}]
              votes = [{{string.Join(", ", members.Select(_ => "1"))}}]
              node = {{index}}
              storage.kind = memory
              kv739 = off
              # All nodes share the test's clock, so they need not agree before they follow it.
              advanced.health.max-clock-skew = 0
              resp.listen = "{{_redisAddress}}"
              resp.allow-flushall = on
            }
            akka {
              loglevel = OFF
              stdout-loglevel = OFF
              loggers = []
              coordinated-shutdown {
                run-by-clr-shutdown-hook = off
                run-by-actor-system-terminate = off
                terminate-actor-system = off
              }
            }
            """
        );
        try
        {
            _system = AkkaOverUdp.CreateSystem("firecloud", FirecloudNode.SystemConfig(settings));
        }
        catch (Exception e) when (e is AggregateException or RemoteTransportException)
        {
            throw new InvalidOperationException(
                $"Test node {index} cannot start on {members[index]}: {StartFailure.GetCause(e).Message}",
                e
            );
        }
        ((SleepingScheduler)_system.Scheduler).Time = new WallClockOnly(clock);
        _node = FirecloudNode.StartWithHooks(_system, hooks);
        return _servesRedis ? StartRedisAsync() : Task.CompletedTask;
    }

    /// <summary>Enables the node's Redis listener, also across restarts, and returns its address.</summary>
    public async Task<string> StartRedisAsync()
    {
        _servesRedis = true;
        if (_node is not null)
            _servers ??= await FirecloudServers.StartAsync(_node.System, _node).ConfigureAwait(false);
        return _redisAddress;
    }

    public Task<NodeStatus> StatusAsync(TimeSpan timeout) => _node!.StatusAsync(timeout);

    public async Task StopAsync()
    {
        var system = _system;
        var servers = _servers;
        _system = null;
        _node = null;
        _servers = null;
        if (servers is not null)
            await servers.DisposeAsync().ConfigureAwait(false);
        if (system is not null)
            await system.Terminate().ConfigureAwait(false);
    }

    // Takes only the wall-clock time from the test's clock. A jump of the monotonic clock would expire requests and heartbeats.
    private sealed class WallClockOnly(TimeProvider clock) : TimeProvider
    {
        public override DateTimeOffset GetUtcNow() => clock.GetUtcNow();
    }
}
