using System.Runtime.CompilerServices;

namespace Firecloud.Protocol;

/// <summary>A request that a gateway has taken and not yet answered. The edges derive from it to get the answer.</summary>
/// <param name="key">The key.</param>
/// <param name="operation">What to do.</param>
/// <param name="timeoutMs">Time to answer, in milliseconds; then it is refused or unknown.</param>
public abstract class PendingRequest(Key key, Operation operation, int timeoutMs)
{
    // Few have these, and they are large.
    private readonly StrongBox<(RequestId, EntryVersion)>? _repeated;
    private readonly StrongBox<EntryVersion>? _least;

    /// <summary>The key.</summary>
    public Key Key { get; } = key;

    /// <summary>What to do; not changed once it is submitted.</summary>
    public Operation Operation { get; internal set; } = operation;

    /// <summary>Time to answer, in milliseconds.</summary>
    public int TimeoutMs { get; } = timeoutMs;

    /// <summary>
    /// The ID and the original floor of a request that other gateways may have tried before (kv739). A refusal of such a
    /// request covers only the attempts of this gateway.
    /// </summary>
    public (RequestId Id, EntryVersion Floor)? Repeated
    {
        get => _repeated?.Value;
        init => _repeated = value is { } known ? new(known) : null;
    }

    /// <summary>See <see cref="Request.TraceParent"/>.</summary>
    internal string? TraceParent { get; set; }

    /// <summary>It is run under a ballot of this version's epoch or a later one, and writes above it.</summary>
    internal EntryVersion Least
    {
        get => _least?.Value ?? EntryVersion.None;
        init => _least = new(value);
    }

    internal RequestId Id { get; set; }

    internal int Shard { get; set; }

    internal int Attempt { get; set; }

    internal Ballot Named { get; set; }

    internal EntryVersion Floor { get; set; }

    internal RequestMode Mode { get; set; }

    /// <summary>The member asked; -1 while it waits to be sent again.</summary>
    internal int Target { get; set; } = -1;

    /// <summary>Attempts to which no answer came in time.</summary>
    internal int Unanswered { get; set; }

    /// <summary>How often it came to a coordinator that had no room for it.</summary>
    internal int Refused { get; set; }

    /// <summary>Holders named one after the other in this attempt.</summary>
    internal int Hops { get; set; }

    /// <summary>An attempt may have been passed on, so that attempts may overtake each other.</summary>
    internal bool MayOvertake { get; set; }

    /// <summary>Members that said in this attempt that they reach no quorum.</summary>
    internal uint WithoutQuorum { get; set; }

    /// <summary>One of them does reach a quorum, but members of it have been silent for a while.</summary>
    internal bool QuorumIsDoubted { get; set; }

    /// <summary>An earlier attempt may have been run, so a refusal of this one is not the whole truth.</summary>
    internal bool MayHaveRun { get; set; }

    internal long DeadlineMs { get; set; }

    /// <summary>When this node took it, by <see cref="System.Diagnostics.Stopwatch.GetTimestamp"/>.</summary>
    internal long TakenAt { get; set; }

    /// <summary>Milliseconds that it waited before it came to the gateway; they are part of its time.</summary>
    internal long WaitedMs { get; set; }

    internal long RetryAtMs { get; set; }

    /// <summary>Called by the gateway before it sends the first attempt.</summary>
    /// <returns>False if another thread has completed the request, which then must not be sent.</returns>
    internal virtual bool TryMarkSent() => true;

    /// <summary>Called by the gateway before it refuses the request, because no attempt was or will be applied.</summary>
    internal virtual void MarkNotApplied() { }

    /// <summary>Gives the answer, once. Called on the driver's thread: must not block or throw.</summary>
    /// <param name="result">The answer.</param>
    public abstract void Complete(in OperationResult result);
}
