using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Protocol.Ranges;

/// <summary>
/// Serves the range reads that must be snapshots, by running a <see cref="SnapshotAttempt"/> until one succeeds. The class
/// performs no I/O. It is hosted together with the node's <see cref="RangeReader"/>.
/// </summary>
/// <param name="pages">The reader that admits the reads, lists their pages and emits their responses.</param>
/// <param name="getMap">A function that returns the newest known cluster map.</param>
/// <param name="maxTotalBytes">The memory for all snapshots. One of them may use half of it.</param>
/// <param name="random">The source of the secret seeds.</param>
internal sealed class SnapshotReader(RangeReader pages, Func<ClusterMap> getMap, long maxTotalBytes, Random random)
    : ISnapshotHost
{
    // Each running read has a mark, which costs the owner a comparison for every write.
    private const int MaxRunningPerPrincipal = 16;

    // The running reads may be waiting for the locks of a transaction, so its read must not wait for them.
    private const int MaxTransactionsPerPrincipal = 128;

    private readonly List<Read> _running = [];
    private readonly Dictionary<string, PrincipalReads> _byPrincipal = [];
    private readonly Queue<Read> _resumable = [];

    /// <summary>
    /// Gets the operations that the host must submit to the gateway. It then passes the token, unless that is null, to
    /// <see cref="OnCompleted"/>. The host clears the list.
    /// </summary>
    public List<(Phase Phase, Flow Flow, object? Token)> Phases { get; } = [];

    /// <summary>Gets a value indicating whether no read is in progress, so that the host does not need to tick.</summary>
    public bool IsIdle => _running.Count == 0;

    public long NowMs { get; private set; }

    public long MaxBytes => maxTotalBytes / 2;

    /// <inheritdoc cref="RangeReader.OnRequest"/>
    public void OnRequest(RangeRequest request, RangeScope scope, ReplyTarget replyTo, Flow flow, long nowMs)
    {
        if (pages.Admit(request, scope, replyTo, flow, nowMs) is not { } origin)
            return;
        if (!_byPrincipal.TryGetValue(flow.Principal, out var reads))
        {
            reads = new PrincipalReads();
            _byPrincipal[flow.Principal] = reads;
        }
        if (reads.Running < (request.Transaction is null ? MaxRunningPerPrincipal : MaxTransactionsPerPrincipal))
            Start(origin, reads);
        else
            reads.Waiting.Enqueue(flow, origin, cost: 1);
    }

    /// <summary>Handles the completion of an element of <see cref="Phases"/>.</summary>
    public void OnCompleted(object token) => _resumable.Enqueue((Read)token);

    /// <summary>Resumes the reads that wait for the time, and refuses the queued ones that have timed out.</summary>
    public void OnTick(long nowMs)
    {
        foreach (var read in _running.Where(read => read.WaitsForTick))
        {
            read.WaitsForTick = false;
            _resumable.Enqueue(read);
        }
        foreach (var reads in _byPrincipal.Values.Where(reads => reads.Waiting.Count > 0))
        {
            reads.Waiting.RemoveAll(origin =>
            {
                var refusal = GetRefusal(origin, nowMs);
                if (refusal is not null)
                    pages.Respond(origin, refusal);
                return refusal is not null;
            });
        }
    }

    /// <summary>
    /// Advances the reads whose steps have completed. The host must call this method after every input to any of its readers, and
    /// before it sends their output.
    /// </summary>
    /// <returns>True if a read has advanced, in which case the other readers may have new work.</returns>
    public bool Poll(long nowMs)
    {
        NowMs = nowMs;
        while (!IsIdle && pages.Responses.FindIndex(output => output.ReplyTo.GetAddress<object>() is Read) is >= 0 and var index)
        {
            var (replyTo, page) = pages.Responses[index];
            pages.Responses.RemoveAt(index);
            var read = replyTo.GetAddress<Read>();
            read.Steps!.Current.RangeResult = page;
            _resumable.Enqueue(read);
        }
        var hasAdvanced = _resumable.Count > 0;
        while (_resumable.TryDequeue(out var read))
            Advance(read);
        return hasAdvanced;
    }

    // The oldest large read may always grow, so that reads never wait for each other's memory forever.
    public bool MayGrow(SnapshotAttempt attempt) =>
        attempt.SizeInBytes < RangeRead.MaxResponseBytes
        || _running.Sum(read => read.Attempt?.SizeInBytes ?? 0) < maxTotalBytes - MaxBytes
        || _running.Find(read => read.Attempt?.SizeInBytes >= RangeRead.MaxResponseBytes)!.Attempt == attempt;

    private static RangeResponse? GetRefusal(RangeRead origin, long nowMs) =>
        origin.Flow.IsClosed ? RangeResponse.Refused(RangeReader.Cancelled)
        : nowMs < origin.DeadlineMs ? null
        : RangeResponse.Refused(
            OperationResult.Refused(
                RefusalCode.TimedOut,
                $"No snapshot of the range could be taken within {origin.Request.TimeoutMs} ms. Its keys may be locked, the owner may "
                    + "be changing, or the node may have too many keys to list in that time. It is safe to retry."
            )
        );

    private void Start(RangeRead origin, PrincipalReads reads)
    {
        var read = new Read(origin);
        reads.Running++;
        _running.Add(read);
        _resumable.Enqueue(read);
    }

    private void Advance(Read read)
    {
        var origin = read.Origin;
        var refusal = GetRefusal(origin, NowMs);
        if (read.Steps is null && refusal is null && getMap() is { IsComplete: true } map)
        {
            read.Attempt = new SnapshotAttempt(origin, map, this, random.NextInt64()) { NeedsPromises = read.NeedsPromises };
            read.Steps = read.Attempt.Run().GetEnumerator();
        }
        if (read.Steps?.MoveNext() == true && refusal is null)
        {
            var step = read.Steps.Current;
            if (step.Range is { } page)
                pages.OnRequest(page, origin.Scope, new ReplyTarget(read), origin.Flow, NowMs);
            else if (step.Requests.Count > 0)
                Phases.Add((step, origin.Flow, read));
            else
                read.WaitsForTick = true;
            return;
        }
        if (read.Attempt?.CreateClose() is { } close)
            Phases.Add((close, new Flow(origin.Flow.Principal), null));
        var result = read.Attempt?.Result ?? refusal;
        read.NeedsPromises = read.Attempt?.NeedsPromises ?? false;
        read.Attempt = null;
        read.Steps = null;
        read.WaitsForTick = true;
        if (result is not null)
            End(read, result);
    }

    private void End(Read read, RangeResponse response)
    {
        _running.Remove(read);
        pages.Respond(read.Origin, response);
        var reads = _byPrincipal[read.Origin.Flow.Principal];
        reads.Running--;
        if (reads.Running < MaxRunningPerPrincipal && reads.Waiting.TryDequeue(out var next))
            Start(next, reads);
        if (reads.Running == 0)
            _byPrincipal.Remove(read.Origin.Flow.Principal);
    }

    private sealed class PrincipalReads
    {
        public FairQueue<RangeRead> Waiting { get; } = new();

        public int Running { get; set; }
    }

    private sealed class Read(RangeRead origin)
    {
        public RangeRead Origin => origin;

        // Both are null between two attempts.
        public SnapshotAttempt? Attempt { get; set; }

        public IEnumerator<Phase>? Steps { get; set; }

        public bool NeedsPromises { get; set; }

        public bool WaitsForTick { get; set; }
    }
}
