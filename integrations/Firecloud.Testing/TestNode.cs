using Akka.Actor;
using Akka.Configuration;
using Akka.Remote;
using Firecloud.Actors.Node;
using Firecloud.Protocol.Cluster;
using Firecloud.Transport;
using Firecloud.Transport.Runtime;
using Firecloud.Transport.Timing;

namespace Firecloud.Testing;

/// <summary>One member of a test cluster, which can be stopped and restarted. This class is not thread-safe.</summary>
/// <param name="index">The position of this node in <paramref name="members"/>.</param>
/// <param name="members">The addresses of all members, as host:port.</param>
/// <param name="clock">The clock that measures expirations.</param>
/// <param name="hooks">The hooks of this node, which also hold its data.</param>
internal sealed class TestNode(int index, IReadOnlyList<string> members, TimeProvider clock, NodeTestHooks hooks)
{
    private ActorSystem? _system;
    private FirecloudNode? _node;

    public bool IsRunning => _system is not null;

    public void Start()
    {
        var settings = ConfigurationFactory.ParseString(
            $$"""
            firecloud {
              members = [{{string.Join(", ", members.Select(member => $"\"{member}\""))}}]
              votes = [{{string.Join(", ", members.Select(_ => "1"))}}]
              node = {{index}}
              storage.kind = memory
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
    }

    public Task<NodeStatus> StatusAsync(TimeSpan timeout) => _node!.StatusAsync(timeout);

    public Task StopAsync()
    {
        var system = _system;
        (_system, _node) = (null, null);
        return system?.Terminate() ?? Task.CompletedTask;
    }

    // Takes only the wall-clock time from the test's clock. A jump of the monotonic clock would expire requests and heartbeats.
    private sealed class WallClockOnly(TimeProvider clock) : TimeProvider
    {
        public override DateTimeOffset GetUtcNow() => clock.GetUtcNow();
    }
}
