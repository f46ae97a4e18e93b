using System.Text;
using Akka.Actor;

namespace Firecloud.Transport.Remoting;

/// <summary>
/// A reference to a remote actor that sends frames over the fast path and all other messages through Akka.Remote.
/// </summary>
/// <param name="fastPath">The fast path of the local actor system.</param>
/// <param name="actor">Akka's unwrapped reference to the remote actor.</param>
/// <param name="client">The value of <see cref="Client"/>.</param>
internal sealed class FrameRef(FrameFastPath fastPath, IActorRef actor, ClientRoute? client = null) : ActorRefBase
{
    // The send delay from which a link counts as congested.
    private const long CongestedDelayUs = 100_000;

    private readonly byte[] _path = GetRecipientPath(actor);
    private readonly bool _isEnabled = fastPath.IsEnabled;
    private CachedSender? _sender;

    // The backlog to which this reference last added a frame, or null if it has never sent a frame through Akka.Remote.
    private volatile AkkaBacklog? _backlog;

    /// <inheritdoc/>
    public override ActorPath Path => actor.Path;

    /// <summary>Gets the only route for frames if the actor is the sender of a client's frame, and otherwise null.</summary>
    public ClientRoute? Client => client;

    /// <summary>Gets whether so much data is on its way to the actor's node that the node's responses may be late.</summary>
    public bool IsCongested => fastPath.FindHandle(actor.Path.Address) is { SendDelayUs: >= CongestedDelayUs };

    /// <summary>Gets how long a small frame for the actor waits for earlier frames, in milliseconds.</summary>
    public long ForegroundDelayMs => (fastPath.FindHandle(actor.Path.Address)?.ForegroundDelayUs ?? 0) / 1000;

    /// <summary>Gets whether a frame for the actor's node is being sent in fragments.</summary>
    public bool IsSendingLargeFrame => fastPath.FindHandle(actor.Path.Address) is { HasBackground: true };

    private byte SessionVersion =>
        _isEnabled && (client is null ? fastPath.FindHandle(actor.Path.Address) : client.Handle) is { } handle
            ? handle.Version
            : (byte)0;

    /// <summary>Returns the highest protocol version that a frame for an actor may require, or 0 without a session.</summary>
    public static byte GetMaxVersion(IActorRef receiver) => receiver is FrameRef remote ? remote.SessionVersion : (byte)0;

    /// <summary>Returns the UTF-8 path of a remote actor in the format that Akka's envelope uses.</summary>
    public static byte[] GetRecipientPath(IActorRef remote) => Encoding.UTF8.GetBytes(remote.Path.ToSerializationFormat());

    /// <summary>Sends a frame over the fast path. Returns false if the frame must go through Akka.Remote instead.</summary>
    /// <remarks>
    /// A frame must not overtake frames that are still queued in Akka.Remote, because coordinators drop reordered messages.
    /// </remarks>
    /// <param name="frame">The encoded message.</param>
    /// <param name="sender">The sending actor, or null.</param>
    /// <param name="mayBeOvertaken">True if later frames may arrive before this one.</param>
    /// <param name="minVersion">The protocol version that the session must have.</param>
    public bool TryWrite(ReadOnlySpan<byte> frame, IActorRef? sender, bool mayBeOvertaken, byte minVersion) =>
        _isEnabled
        && (client is null ? fastPath.FindHandle(actor.Path.Address) : client.Handle) is { CanUseFastPath: true } handle
        && handle.Version >= minVersion
        && (_backlog is not { } backlog || backlog == handle.Backlog)
        && handle.TryWrite(
            FrameEnvelope.Write(_path, sender is null ? [] : GetSenderPath(sender, handle.Translation), frame),
            mayBeOvertaken
        );

    /// <inheritdoc/>
    protected override void TellInternal(object message, IActorRef? sender)
    {
        if (message is not Frame frame)
        {
            actor.Tell(message, sender);
            return;
        }
        if (TryWrite(frame.Bytes.Span, sender, frame.MayBeOvertaken, frame.MinVersion))
            return;
        if (client is not null || frame.MinVersion > 0)
            return;
        // Track the frame as queued in Akka.Remote, so that later frames cannot overtake it on the fast path. If there is no
        // association yet, use a placeholder backlog, which forces the next frame through Akka.Remote too.
        var backlog = fastPath.FindHandle(actor.Path.Address)?.Backlog ?? new AkkaBacklog();
        backlog.Send(actor, new Frame(frame.Bytes), sender);
        _backlog = backlog;
    }

    private byte[] GetSenderPath(IActorRef sender, AddressTranslation? translation)
    {
        var cached = Volatile.Read(ref _sender);
        if (cached is not null && ReferenceEquals(cached.Actor, sender) && cached.Translation == translation)
            return cached.Path;
        var path = fastPath.GetPath(sender);
        path = translation?.ToExternalPath(path) ?? path;
        Volatile.Write(ref _sender, new CachedSender(sender, translation, path));
        return path;
    }

    private sealed record CachedSender(IActorRef Actor, AddressTranslation? Translation, byte[] Path);
}
