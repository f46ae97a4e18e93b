// The fast path for frames. Akka.Remote passes each outgoing message through three mailboxes and each incoming message through
// two, and each mailbox wakes a thread. The fast path instead writes a frame directly to the association that Akka opened, in
// Akka's wire format. The receiving thread delivers the frame directly to the target actor.
//
// The wire format is identical, so the peer does not need to use the fast path. Akka.Remote still handles messages that are sent
// before an association exists, that are too large, or that are not frames. The frames of clients never use it (see ClientRoute).
//
// The fast path depends on Akka's internal envelope. All frames go through Akka.Remote if the setting fast-path is off or if
// FastPathCheck finds that the loaded Akka.Remote uses a different envelope.
using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using System.Text;
using Akka.Actor;
using Akka.Event;
using Akka.Remote;
using Firecloud.Transport.Addresses;

namespace Firecloud.Transport.Remoting;

/// <summary>
/// Sends frames between actors without passing through the mailboxes of Akka.Remote. This class is thread-safe.
/// </summary>
internal sealed class FrameFastPath
{
    /// <summary>The ID of the inline dispatcher, which runs an actor on the thread that received its message.</summary>
    public const string InlineDispatcherId = "akka.actor.firecloud-inline-dispatcher";

    /// <summary>
    /// The ID of the dispatcher that runs an actor, and then the actors that it sends to, on the same thread pool thread. It
    /// never uses the receive thread.
    /// </summary>
    public const string ChainDispatcherId = "akka.actor.firecloud-chain-dispatcher";

    // The maximum number of bytes that may be queued inside Akka.Remote for one peer when the fast path is disabled. Above this
    // limit, HasCapacity returns false.
    private const int MaxBacklogBytes = 1 << 20;

    private static readonly ConditionalWeakTable<ActorSystem, FrameFastPath> Instances = [];

    private readonly ExtendedActorSystem _system;
    private readonly ConcurrentDictionary<string, IActorRef> _registeredActors = new();
    private readonly ConcurrentDictionary<Address, UdpAssociationHandle> _handles = new();
    private volatile Lazy<bool>? _isEnabled;
    private int _unregisterCount;

    private FrameFastPath(ExtendedActorSystem system) => _system = system;

    /// <summary>Returns the fast path instance of an actor system.</summary>
    /// <param name="system">An actor system that has remoting enabled.</param>
    public static FrameFastPath For(ActorSystem system) =>
        Instances.GetValue(system, s => new FrameFastPath((ExtendedActorSystem)s));

    /// <summary>Registers an actor to receive frames directly from the transport.</summary>
    /// <param name="actor">
    /// The local actor. Registration does not bypass the access checks that apply to non-member peers.
    /// </param>
    public void Register(IActorRef actor)
    {
        ArgumentNullException.ThrowIfNull(actor);
        if (!IsEnabled)
            return;
        foreach (var path in GetPaths(actor))
            _registeredActors[path] = actor;
    }

    /// <summary>Unregisters an actor from the fast path. Call this method when the actor stops.</summary>
    /// <param name="actor">The previously registered actor.</param>
    public void Unregister(IActorRef actor)
    {
        ArgumentNullException.ThrowIfNull(actor);
        foreach (var path in GetPaths(actor))
            _registeredActors.TryRemove(new KeyValuePair<string, IActorRef>(path, actor));
        Interlocked.Increment(ref _unregisterCount);
    }

    /// <summary>Wraps an actor reference so that frames sent to it use the fast path when possible.</summary>
    /// <param name="actor">The remote actor. A local actor is returned unchanged.</param>
    public IActorRef Wrap(IActorRef actor)
    {
        ArgumentNullException.ThrowIfNull(actor);
        return actor is FrameRef || IsLocal(actor) ? actor : new FrameRef(this, actor);
    }

    /// <summary>
    /// Returns true if more frames can be sent to a peer without piling up in Akka's unbounded mailboxes. This is the case when
    /// the peer has received most of the data sent so far.
    /// </summary>
    /// <remarks>
    /// With the fast path enabled, this method returns false while any frame is queued inside Akka.Remote. That queue must drain
    /// before the fast path can resume.
    /// </remarks>
    internal bool HasCapacity(Address address) => FindHandle(address)?.HasCapacity(IsEnabled ? 0 : MaxBacklogBytes) ?? true;

    /// <inheritdoc cref="HasCapacity(Address)"/>
    internal bool HasCapacity(IActorRef actor) =>
        actor is FrameRef { Client: { } client } ? client.Handle?.HasCapacity(0) ?? true : HasCapacity(actor.Path.Address);

    /// <summary>Gets whether any frames for an open association are still queued inside Akka.Remote.</summary>
    internal bool HasBacklog => _handles.Values.Any(handle => !handle.Backlog.IsEmpty);

    /// <summary>Gets the longest <see cref="UdpAssociationHandle.SendDelayUs"/>, in milliseconds.</summary>
    internal long LongestSendDelayMs => _handles.Select(entry => entry.Value.SendDelayUs).DefaultIfEmpty().Max() / 1000;

    /// <summary>Gets whether frames bypass Akka.Remote.</summary>
    /// <remarks>
    /// The first read of this property runs the fast path's self-check. The check cannot run earlier, because Akka's decoder
    /// needs the address of the started transport.
    /// </remarks>
    internal bool IsEnabled => _isEnabled is { Value: true };

    /// <summary>
    /// Gets or sets the self-check, which returns the reason why the fast path is unsafe, or null if it is safe. Tests replace
    /// the check before its first use.
    /// </summary>
    internal Func<ExtendedActorSystem, string?> SelfCheck { get; set; } = FastPathCheck.Run;

    /// <summary>Enables the fast path, provided that the self-check passes.</summary>
    /// <param name="log">Receives a warning if the self-check fails.</param>
    internal void Enable(ILoggingAdapter log) => _isEnabled = new Lazy<bool>(() => PassesSelfCheck(log));

    /// <summary>
    /// Gets the number of actors unregistered so far. Cached actor lookups are invalid once this number changes.
    /// </summary>
    internal int UnregisterCount => Volatile.Read(ref _unregisterCount);

    /// <summary>Returns the UTF-8 path by which remote systems address a local actor.</summary>
    internal byte[] GetPath(IActorRef local) =>
        Encoding.UTF8.GetBytes(local.Path.ToSerializationFormatWithAddress(_system.Provider.DefaultAddress));

    /// <summary>Returns the actor that is registered for the fast path under an actor path, or null if there is none.</summary>
    internal IActorRef? Find(ReadOnlySpan<byte> path) => _registeredActors.GetValueOrDefault(Encoding.UTF8.GetString(path));

    /// <summary>Resolves the sender path of a received frame to an actor reference that uses the fast path.</summary>
    /// <param name="path">The UTF-8 path.</param>
    /// <param name="client">The route to the sender if it is a client, and otherwise null.</param>
    internal IActorRef ResolveSender(ReadOnlySpan<byte> path, ClientRoute? client)
    {
        var sender = _system.Provider.ResolveActorRef(Encoding.UTF8.GetString(path));
        return client is null || IsLocal(sender) ? Wrap(sender) : new FrameRef(this, sender, client);
    }

    /// <summary>Returns the local actor with the given full path, or the dead letters if the path has another address.</summary>
    internal IActorRef ResolveLocal(ReadOnlySpan<byte> path)
    {
        var text = Encoding.UTF8.GetString(path);
        var isLocal = text.StartsWith($"{_system.Provider.DefaultAddress}/", StringComparison.Ordinal);
        return isLocal ? _system.Provider.ResolveActorRef(text) : DeadLetters;
    }

    internal IActorRef DeadLetters => _system.DeadLetters;

    /// <summary>
    /// Makes an association available to the fast path. This method is called once Akka has written an actor message to the
    /// association, which shows that Akka's handshake is complete.
    /// </summary>
    internal void Add(UdpAssociationHandle handle) => _handles[GetAkkaAddress(handle)] = handle;

    /// <summary>Removes a closed association from the fast path.</summary>
    internal void Remove(UdpAssociationHandle handle) =>
        _handles.TryRemove(new KeyValuePair<Address, UdpAssociationHandle>(GetAkkaAddress(handle), handle));

    internal UdpAssociationHandle? FindHandle(Address address) => _handles.GetValueOrDefault(address);

    private bool IsLocal(IActorRef actor) =>
        actor.Path.Address.HasLocalScope || actor.Path.Address == _system.Provider.DefaultAddress;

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
            "F117 The fast path is disabled because its self-check against Akka.Remote {AkkaVersion} failed ({Reason}). All messages go through "
                + "Akka.Remote, which is slower. Use the Akka.NET version that this Firecloud release was built with, "
                + "or set {Section}.advanced.fast-path = off.",
            typeof(RemoteSettings).Assembly.GetName().Version,
            failure,
            TransportConstants.Section
        );
        return false;
    }

    private static Address GetAkkaAddress(UdpAssociationHandle handle) =>
        handle.RemoteAddress.WithProtocol("akka." + TransportConstants.Scheme);

    private IEnumerable<string> GetPaths(IActorRef actor)
    {
        var address = _system.Provider.DefaultAddress;
        return [actor.Path.ToSerializationFormatWithAddress(address), actor.Path.ToStringWithAddress(address)];
    }
}
