// FrameWays.cs - the short way of frames. Akka.Remote takes each message through three mailboxes on its way out and two on its
// way in, each of which wakes a thread. A frame needs none of them: it is written to the association that Akka has opened, as
// Akka would write it, and handed to its actor by the thread that received it.
//
// Either end may lack it: Akka writes and reads the same bytes. It also takes what comes before there is an association, what is
// too large, and whatever is no frame.
//
// This fast path depends on Akka's internal envelope. All frames go through Akka.Remote if the setting fast-path is off or if
// FastPathCheck finds that the loaded Akka.Remote uses a different envelope.
using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using System.Text;
using Akka.Actor;
using Akka.Event;
using Akka.Remote;
using Firecloud.Transport.Remoting;

namespace Firecloud.Transport;

/// <summary>Frames from actor to actor, past Akka.Remote. Any thread.</summary>
public sealed class FrameWays
{
    /// <summary>Akka's name of the dispatcher whose actors run on the thread that received something for them.</summary>
    public const string Lane = "akka.actor.firecloud-inline-dispatcher";

    // With the fast path disabled, this many bytes may wait inside Akka.Remote for one peer before HasRoom returns false.
    private const int MaxBacklogBytes = 1 << 20;

    private static readonly ConditionalWeakTable<ActorSystem, FrameWays> All = [];

    private readonly ExtendedActorSystem _system;
    private readonly ConcurrentDictionary<string, IActorRef> _doors = new();
    private readonly ConcurrentDictionary<Address, UdpAssociationHandle> _open = new();
    private volatile Lazy<bool>? _isEnabled;
    private int _closings;

    private FrameWays(ExtendedActorSystem system) => _system = system;

    /// <summary>Those of a system.</summary>
    /// <param name="system">One with remoting.</param>
    public static FrameWays Of(ActorSystem system) => All.GetValue(system, s => new FrameWays((ExtendedActorSystem)s));

    /// <summary>Lets an actor have its frames straight from the network.</summary>
    /// <param name="actor">Of this system; a sender without members' rights reaches it only where Akka would let it.</param>
    public void Open(IActorRef actor)
    {
        ArgumentNullException.ThrowIfNull(actor);
        if (!IsEnabled)
            return;
        foreach (var path in PathsOf(actor))
            _doors[path] = actor;
    }

    /// <summary>The actor ends.</summary>
    /// <param name="actor">One that was opened.</param>
    public void Close(IActorRef actor)
    {
        ArgumentNullException.ThrowIfNull(actor);
        foreach (var path in PathsOf(actor))
            _doors.TryRemove(new KeyValuePair<string, IActorRef>(path, actor));
        Interlocked.Increment(ref _closings);
    }

    /// <summary>The same actor, to be told frames on the short way where there is one.</summary>
    /// <param name="actor">Of another system; one of this system is returned as it is.</param>
    public IActorRef To(IActorRef actor)
    {
        ArgumentNullException.ThrowIfNull(actor);
        return actor is FrameRef || actor.Path.Address.HasLocalScope || actor.Path.Address == _system.Provider.DefaultAddress
            ? actor
            : new FrameRef(this, actor);
    }

    /// <summary>
    /// Returns true if the peer at an address has received most of the data sent to it. Further frames would otherwise
    /// wait in Akka's unbounded mailboxes.
    /// </summary>
    /// <remarks>With the fast path enabled no backlog is allowed, because the fast path resumes only when it is empty.</remarks>
    internal bool HasRoom(Address address) => HandleTo(address)?.HasRoom(IsEnabled ? 0 : MaxBacklogBytes) ?? true;

    /// <summary>Whether frames bypass Akka.Remote.</summary>
    /// <remarks>
    /// The first read runs the self-check. The check cannot run while the transport starts, because Akka's decoder needs the
    /// address that the transport returns.
    /// </remarks>
    internal bool IsEnabled => _isEnabled is { Value: true };

    /// <summary>Returns the reason why the fast path is unsafe, or null. Tests replace it before the first use.</summary>
    internal Func<ExtendedActorSystem, string?> SelfCheck { get; set; } = FastPathCheck.Run;

    /// <summary>Enables the fast path, provided that the self-check passes.</summary>
    /// <param name="log">Receives a warning if the self-check fails.</param>
    internal void Enable(ILoggingAdapter log) => _isEnabled = new Lazy<bool>(() => PassesSelfCheck(log));

    /// <summary>How many actors were closed: what was found before the last one may be wrong.</summary>
    internal int Closings => Volatile.Read(ref _closings);

    /// <summary>The path of a local actor as others write it.</summary>
    internal byte[] PathOf(IActorRef local) =>
        Encoding.UTF8.GetBytes(local.Path.ToSerializationFormatWithAddress(_system.Provider.DefaultAddress));

    /// <summary>The actor behind a path, if frames may go straight to it.</summary>
    internal IActorRef? Find(ReadOnlySpan<byte> path) => _doors.GetValueOrDefault(Encoding.UTF8.GetString(path));

    /// <summary>Whoever sent a frame.</summary>
    internal IActorRef Sender(ReadOnlySpan<byte> path) => To(_system.Provider.ResolveActorRef(Encoding.UTF8.GetString(path)));

    internal IActorRef Nobody => _system.DeadLetters;

    /// <summary>Akka has written a message for an actor to this association, so that it is done with its own greetings.</summary>
    internal void Add(UdpAssociationHandle handle) => _open[AkkaAddress(handle)] = handle;

    /// <summary>The association has ended.</summary>
    internal void Remove(UdpAssociationHandle handle) =>
        _open.TryRemove(new KeyValuePair<Address, UdpAssociationHandle>(AkkaAddress(handle), handle));

    internal UdpAssociationHandle? HandleTo(Address address) => _open.GetValueOrDefault(address);

    private bool PassesSelfCheck(ILoggingAdapter log)
    {
        string? failure;
        try
        {
            failure = SelfCheck(_system);
        }
        catch (Exception e)
        {
            failure = $"{e.GetType().Name}: {e.Message}";
        }
        if (failure is null)
            return true;
        log.Warning(
            "F117 The fast path is disabled because its self-check against Akka.Remote {0} failed ({1}). All messages go through "
                + "Akka.Remote, which is slower. Use the Akka.NET version that this Firecloud release was built with, "
                + "or set {2}.fast-path = off.",
            typeof(RemoteSettings).Assembly.GetName().Version,
            failure,
            UdpSettings.Section
        );
        return false;
    }

    private static Address AkkaAddress(UdpAssociationHandle handle) =>
        handle.RemoteAddress.WithProtocol("akka." + UdpTransport.Scheme);

    private IEnumerable<string> PathsOf(IActorRef actor)
    {
        var address = _system.Provider.DefaultAddress;
        return [actor.Path.ToSerializationFormatWithAddress(address), actor.Path.ToStringWithAddress(address)];
    }
}
