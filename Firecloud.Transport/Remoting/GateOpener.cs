// After an association fails, Akka.Remote gates the address: it drops all messages to it until a wall-clock deadline. If the
// clock is set back, the gate stays closed longer by the amount of the adjustment.
//
// Akka has no method that opens a gate. However, a quarantine replaces the gate, and it blocks only the process with the given
// UID. This actor therefore quarantines a UID that no process has.
using Akka.Actor;
using Akka.Remote;
using Firecloud.Common.Timing;

namespace Firecloud.Transport.Remoting;

/// <summary>Lets Akka.Remote reconnect to recently failed (gated) addresses when the wall clock is set back.</summary>
internal sealed class GateOpener : UntypedActor, IWithTimers
{
    /// <summary>A regular expression that matches the warning that Akka logs when this actor quarantines an address.</summary>
    public const string LogPattern = @"having UID \[-1\]";

    private const int UnusedUid = -1;
    private const int MinStepMs = 250;

    private static readonly TimeSpan CheckInterval = TimeSpan.FromMilliseconds(200);

    // How long a failed address is tracked. This covers the gate's duration plus Akka's cleanup interval, which is one second or
    // twice that duration, whichever is longer.
    private readonly long _gateLifetimeMs =
        2000 + (3 * (long)Context.System.Settings.Config.GetTimeSpan("akka.remote.retry-gate-closed-for").TotalMilliseconds);
    private readonly Dictionary<Address, long> _failedAtMs = [];
    private long _clockOffsetMs = GetClockOffsetMs();

    public ITimerScheduler Timers { get; set; } = null!;

    protected override void PreStart() => Context.System.EventStream.Subscribe(Self, typeof(DisassociatedEvent));

    protected override void OnReceive(object message)
    {
        var nowMs = Context.System.Time().MonotonicMs();
        if (message is DisassociatedEvent failure)
            _failedAtMs[failure.RemoteAddress] = nowMs;
        var offsetMs = GetClockOffsetMs();
        var isSetBack = _clockOffsetMs - offsetMs >= MinStepMs;
        _clockOffsetMs = offsetMs;
        foreach (var (address, failedAtMs) in _failedAtMs)
        {
            if (isSetBack)
                Open(address);
            if (isSetBack || nowMs - failedAtMs > _gateLifetimeMs)
                _failedAtMs.Remove(address);
        }
        if (_failedAtMs.Count > 0)
            Timers.StartSingleTimer(nameof(CheckInterval), nameof(CheckInterval), CheckInterval);
    }

    private static long GetClockOffsetMs() => Context.System.Time().UnixMs() - Context.System.Time().MonotonicMs();

    private static void Open(Address address)
    {
        try
        {
            ((IRemoteActorRefProvider)((ExtendedActorSystem)Context.System).Provider).Quarantine(address, UnusedUid);
        }
        catch (RemoteTransportException)
        {
            // Remoting has already shut down.
        }
    }
}
