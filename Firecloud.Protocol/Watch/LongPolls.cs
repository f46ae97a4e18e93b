using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.Watch;

/// <summary>Decides how long a watch request waits for a change, so that many quiet watches do not saturate a node.</summary>
internal static class LongPolls
{
    /// <summary>The time after which a request receives a response without changes, in milliseconds.</summary>
    public const int TimeoutMs = 2000;

    // The extension is limited, because a client notices a lost request only when it times out.
    private const int MaxExtraWaitMs = 28_000;
    private const int TimeoutsPerMs = 2;

    /// <summary>Returns the extension with which the given number of requests time out at a bounded rate.</summary>
    public static int OfferExtraWaitMs(int requests) => Math.Clamp((requests / TimeoutsPerMs) - TimeoutMs, 0, MaxExtraWaitMs);

    /// <summary>Returns the extension that a request receives.</summary>
    public static int GetExtraWaitMs(WatchRequest request) => Math.Min(request.ExtraWaitMs, MaxExtraWaitMs);
}
