using Firecloud.Actors.Settings;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Actors.Access;

/// <summary>The actors that serve the frames of .NET clients.</summary>
internal enum ClientService
{
    Coordinator,
    Master,
    Ranges,
    Replica,
    Watch,
}

/// <summary>Defines which frames a .NET client may send, and their sizes.</summary>
internal static class ClientFrames
{
    // Covers Akka's envelope, a batch of small requests, and the keys of an atomic read.
    private const int OverheadBytes = 2 * AtomicRead.MaxBytes;

    // Covers the frame and its entry in a mailbox.
    private const int BytesPerFrame = 512;

    // A status request has a few bytes, but the node builds and encodes its whole status for the response.
    private const int BytesPerStatus = 32 << 10;

    /// <summary>Returns the actor that serves a kind of message, or null if ordinary clients may not send it.</summary>
    public static ClientService? GetService(MessageKind kind) =>
        kind switch
        {
            MessageKind.Requests or MessageKind.RequestReport => ClientService.Coordinator,
            MessageKind.StatusRequest or MessageKind.ConfigurationRequest or MessageKind.ForwardRequest => ClientService.Master,
            MessageKind.RangeRequest => ClientService.Ranges,
            MessageKind.WatchRequest => ClientService.Watch,
            _ => null,
        };

    /// <summary>Returns the size of the largest message that the library sends for a client with the given level.</summary>
    /// <remarks>Every client may send a write, in order to receive the denial. Only a writer gets as far as a commit.</remarks>
    public static long GetMaxBytes(SizeLimits limits, AccessLevel level)
    {
        var valueBytes = level >= AccessLevel.Write ? limits.MaxCommitBytes : limits.MaxRecordBytes;
        var keyBytes = (1L + WatchRequest.MaxFilterPrefixes) * limits.MaxKeyBytes;
        return valueBytes + keyBytes + OverheadBytes;
    }

    /// <summary>Returns the number of bytes that a frame counts as while it waits in a mailbox.</summary>
    public static int GetCost(ReadOnlySpan<byte> frame) =>
        frame.Length
        + (Codec.PeekKind(frame) is MessageKind.StatusRequest or MessageKind.ForwardRequest ? BytesPerStatus : BytesPerFrame);
}
