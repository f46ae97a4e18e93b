using Akka;
using Akka.Actor;
using Akka.Cluster;
using Akka.Event;

namespace Firecloud.Hosting;

/// <summary>Runs the local <see cref="Registrar"/> until the node has left its cluster.</summary>
internal sealed class RegistrationActor : ReceiveActor, IWithTimers
{
    private readonly Cluster _cluster = Cluster.Get(Context.System);
    private readonly ILoggingAdapter _log = Context.GetLogger();
    private readonly Registrar _registrar;
    private bool _isProbing;
    private bool _isFailing;
    private string? _reportedMember;

    public RegistrationActor(Registrar registrar)
    {
        _registrar = registrar;
        Receive<LookedUp>(lookup =>
        {
            _isProbing |= lookup.Service == registrar.Service;
        });
        ReceiveAsync<Renew>(_ => _cluster.IsTerminated ? DeregisterAsync() : RenewAsync());
        ReceiveAsync<Claim>(_ => ClaimAsync());
        ReceiveAsync<Deregister>(async _ =>
        {
            await DeregisterAsync().ConfigureAwait(true);
            Sender.Tell(Done.Instance);
        });
    }

    public ITimerScheduler Timers { get; set; } = null!;

    public static string NodeName(UniqueAddress node) => $"{node.Address}#{node.Uid}";

    protected override void PreStart() => Self.Tell(new Renew());

    private static HashSet<string> GetMembers(ClusterEvent.CurrentClusterState state) =>
        [.. state.Members.Select(member => NodeName(member.UniqueAddress))];

    private async Task RenewAsync()
    {
        var state = _cluster.State;
        var members = GetMembers(state);
        // In a cluster, only the leader deletes expired registrations. A node that has not joined does so only once the cluster
        // bootstrap is probing the registered endpoints.
        var expireOthers = members.Count == 0 ? _isProbing : state.Leader == _cluster.SelfAddress;
        await TryAsync(() => _registrar.RenewAsync(members, expireOthers)).ConfigureAwait(true);
        if (members.Count == 0 && _registrar.Unresponsive is { } member && member != _reportedMember)
        {
            _reportedMember = member;
            _log.Warning(
                "F408 This node will not form a new cluster, because the member {0} may still be running. If it has stopped, "
                    + "restart it at the same address. If all members have stopped, you can instead run 'firecloud delete-prefix {1}'.",
                member,
                Registration.Prefix(_registrar.Service)
            );
        }
        if (_registrar.ReplacedBy is { } other)
        {
            _log.Error(
                "F406 The registration of this node expired, and service {0} now runs in another cluster, which includes {1}. "
                    + "This node is downing itself. Restart it to join that cluster.",
                _registrar.Service,
                other
            );
            _cluster.Down(_cluster.SelfAddress);
        }
        Timers.StartSingleTimer(nameof(Renew), new Renew(), _registrar.Interval);
    }

    private async Task ClaimAsync()
    {
        var isClaimed = false;
        await TryAsync(async () => isClaimed = await _registrar.TryClaimAsync().ConfigureAwait(false)).ConfigureAwait(true);
        if (!isClaimed && !_isFailing)
        {
            _log.Info(
                "F405 Service {0} has a registered member. This node waits until it responds or its registration is deleted.",
                _registrar.Service
            );
        }
        Sender.Tell(isClaimed);
    }

    private Task DeregisterAsync()
    {
        Timers.CancelAll();
        return TryAsync(() => _registrar.DeregisterAsync(GetMembers(_cluster.State)));
    }

    private async Task TryAsync(Func<Task> operation)
    {
        try
        {
            await operation().ConfigureAwait(true);
            if (_isFailing)
                _log.Info("F404 The registration for service {0} in Firecloud is up to date again.", _registrar.Service);
            _isFailing = false;
        }
        catch (Exception e)
        {
            if (!_isFailing)
                _log.Warning(
                    "F403 Cannot update the registration for service {0} in Firecloud: {1}",
                    _registrar.Service,
                    e.Message
                );
            _isFailing = true;
            _isProbing = false;
        }
    }

    /// <summary>Reports a successful lookup, after which the cluster bootstrap probes the registered endpoints.</summary>
    internal sealed record LookedUp(string Service) : INoSerializationVerificationNeeded, IDeadLetterSuppression;

    /// <summary>Requests permission to form a cluster. The response is a Boolean.</summary>
    internal sealed record Claim : INoSerializationVerificationNeeded;

    /// <summary>Ends the renewals and deletes the registration. The response is <see cref="Done"/>.</summary>
    internal sealed record Deregister : INoSerializationVerificationNeeded;

    private sealed record Renew : INoSerializationVerificationNeeded;
}
