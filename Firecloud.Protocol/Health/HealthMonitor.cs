// Each member assesses its own health, so that all members see the same result. It measures the delays of its disk, its process
// and its links, and compares them with the delays that the other members report in their heartbeat responses. See "Member
// health" in docs/internals/protocol.md.
//
// The class performs no I/O and reads no clock. Safety does not depend on its results.
using System.Globalization;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Health;

/// <summary>The recent median delays of one member, in milliseconds.</summary>
/// <param name="DiskMs">The duration of a sync, or of the reads for one message if that is longer.</param>
/// <param name="PauseMs">The time for which the process could not run.</param>
/// <param name="RoundTripMs">The round-trip time of a heartbeat to the nearest other member.</param>
internal readonly record struct MemberDelays(int DiskMs, int PauseMs, int RoundTripMs);

/// <summary>The measurements of the local node for one sampling interval. Durations are the longest of the interval.</summary>
internal readonly record struct HealthSample
{
    /// <summary>Gets the duration of a sync in milliseconds, or null if there was none.</summary>
    public long? SyncMs { get; init; }

    /// <summary>Gets the time that the replica needed for one message and its reads, in milliseconds.</summary>
    public long ReadMs { get; init; }

    /// <inheritdoc cref="MemberDelays.PauseMs"/>
    public long PauseMs { get; init; }

    /// <summary>Gets a value indicating whether the process used about one core or more.</summary>
    public bool IsBusy { get; init; }

    /// <summary>Gets the longest time by which the node's own traffic delays a message to a member, in milliseconds.</summary>
    public long SendDelayMs { get; init; }

    public bool IsDiskStalled { get; init; }

    /// <summary>Gets how far the wall clock is ahead of the cluster time, or behind it if negative, in milliseconds.</summary>
    public long ClockSkewMs { get; init; }
}

/// <summary>The thresholds of a <see cref="HealthMonitor"/>, in milliseconds.</summary>
/// <param name="SlowMarginMs">The amount by which a delay must exceed four times that of the other members.</param>
/// <param name="MaxClockSkewMs">The largest acceptable difference between the wall clock and the cluster time.</param>
internal sealed record HealthLimits(long SlowMarginMs, long MaxClockSkewMs);

/// <summary>Decides whether the local member is unhealthy, and why.</summary>
internal sealed class HealthMonitor(HealthLimits limits)
{
    /// <summary>The time for which a problem must last before it is reported, in milliseconds.</summary>
    public const int ConfirmationMs = 2000;

    /// <summary>The time without a problem after which a member is healthy again, unless it has relapsed.</summary>
    public const int MinRecoveryMs = 5000;

    private const int MaxRecoveryMs = 320_000;
    private const int RelapseWindowMs = 60_000;
    private const int SlowFactor = 4;

    private readonly RecentMedian _sync = new();
    private readonly RecentMedian _read = new();
    private readonly RecentMedian _pause = new();
    private readonly RecentMedian _roundTrip = new();
    private readonly RecentMedian _busy = new();
    private readonly RecentMedian _sendDelay = new();
    private readonly (MemberDelays Delays, long RoundTripMs)[] _peers = new (MemberDelays, long)[Votes.MaxMembers];
    private long? _worseSinceMs;
    private long _lastSymptomMs;
    private long? _lastSlowMs;
    private long _recoveryMs = MinRecoveryMs;
    private int _slowDiskMs;
    private bool _hasSlowRoundTrip;

    /// <summary>Gets the delays to report to the other members.</summary>
    public MemberDelays Delays => new(Math.Max(_sync.Value, _read.Value), _pause.Value, _roundTrip.Value);

    public HealthProblem Problem { get; private set; }

    /// <summary>Gets a sentence that describes <see cref="Problem"/> with its measurements, or null if there is none.</summary>
    public string? Description { get; private set; }

    /// <summary>Gets a value indicating whether nothing indicates a problem, so that heartbeats can be infrequent.</summary>
    public bool IsSettled => Problem == HealthProblem.None && _worseSinceMs is null && !_hasSlowRoundTrip;

    public void OnHeartbeatResponse(int member, MemberDelays delays, long roundTripMs) => _peers[member] = (delays, roundTripMs);

    /// <summary>Adds a sample and updates <see cref="Problem"/>. Call this method several times per second.</summary>
    /// <param name="sample">The measurements since the previous call.</param>
    /// <param name="others">The other members that are reachable and voting.</param>
    /// <param name="votes">The votes of the members.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void Update(HealthSample sample, MemberSet others, Votes votes, long nowMs)
    {
        if (sample.SyncMs is { } syncMs)
            _sync.Add(syncMs);
        _read.Add(sample.ReadMs);
        _pause.Add(sample.PauseMs);
        _busy.Add(sample.IsBusy ? 1 : 0);
        var nearestMs = others.IsEmpty ? 0 : others.Min(member => _peers[member].RoundTripMs);
        // Ignore an increase in the round-trip time if this node's own traffic explains most of it. Demoting the node would not
        // help, because the same traffic would fill the link of the next shard owner.
        _sendDelay.Add(sample.SendDelayMs);
        var isOwnDelay = 2L * _sendDelay.Max > nearestMs;
        _roundTrip.Add(isOwnDelay ? Math.Min(nearestMs, _roundTrip.Value) : nearestMs);
        _hasSlowRoundTrip = IsMuchLonger(nearestMs, _roundTrip.Value);

        var (symptom, description) = FindSymptom(sample, others, votes);
        if (symptom >= Problem)
            _lastSymptomMs = nowMs;
        _worseSinceMs = symptom > Problem ? _worseSinceMs ?? nowMs : null;
        // A stall has already lasted for a while when it is detected.
        var isConfirmed = symptom == HealthProblem.StalledDisk || nowMs - _worseSinceMs >= ConfirmationMs;
        var hasRecovered = nowMs - _lastSymptomMs >= (Problem.IsSlow() ? _recoveryMs : MinRecoveryMs);
        if (symptom == Problem || isConfirmed || hasRecovered)
            SetProblem(symptom, description, nowMs);
        else if (Problem == HealthProblem.StalledDisk)
            OnStallEnded(nowMs);
    }

    // The member stays demoted, but its votes count again. A stall of shared storage would otherwise outlast itself.
    private void OnStallEnded(long nowMs)
    {
        _slowDiskMs = ConfirmationMs;
        SetProblem(HealthProblem.SlowDisk, "The node's disk is slow: it has just been stalled.", nowMs);
    }

    private void SetProblem(HealthProblem problem, string? description, long nowMs)
    {
        // A problem that only the load of an owner exposes would otherwise move the shards back and forth.
        if (problem.IsSlow() && !Problem.IsSlow())
        {
            var isRelapse = nowMs - _lastSlowMs < RelapseWindowMs;
            _recoveryMs = isRelapse ? Math.Min(2 * _recoveryMs, MaxRecoveryMs) : MinRecoveryMs;
        }
        if (Problem.IsSlow())
            _lastSlowMs = nowMs;
        _lastSymptomMs = nowMs;
        Problem = problem;
        Description = description;
    }

    // Pauses also lengthen the other delays, so they are checked first.
    private (HealthProblem, string?) FindSymptom(HealthSample sample, MemberSet others, Votes votes)
    {
        if (sample.IsDiskStalled)
            return (HealthProblem.StalledDisk, "The node's disk is stalled: a sync or a read does not return.");
        // Ignore pauses and slow round trips while the process is busy. Load causes both, and moving the shards to another node
        // would only move the load.
        var isBusy = _busy.Value > 0;
        if (!isBusy && Compare(delays => delays.PauseMs) is { } pauses)
            return (HealthProblem.SlowProcessor, $"The node's processor is slow: the process pauses for {pauses}.");
        if (Compare(delays => delays.DiskMs) is { } disk)
        {
            _slowDiskMs = Delays.DiskMs;
            return (HealthProblem.SlowDisk, $"The node's disk is slow: syncs or reads take {disk}.");
        }
        // A demoted replica reads too rarely to affect the median, so one similarly slow read shows that the problem persists.
        if (Problem == HealthProblem.SlowDisk && sample.ReadMs >= 0.75 * _slowDiskMs)
            return (Problem, Description);
        if (!isBusy && Compare(delays => delays.RoundTripMs) is { } links)
            return (HealthProblem.SlowNetwork, $"The node's network is slow: a round trip to the nearest member takes {links}.");
        if (Math.Abs(sample.ClockSkewMs) > limits.MaxClockSkewMs)
            return (HealthProblem.ClockSkew, DescribeSkew(sample.ClockSkewMs));
        return (HealthProblem.None, null);

        string? Compare(Func<MemberDelays, int> select) =>
            GetQuorumDelayMs(others, votes, select) is { } othersMs && IsMuchLonger(select(Delays), othersMs)
                ? string.Create(CultureInfo.InvariantCulture, $"{select(Delays)} ms, against {othersMs} ms at the other members")
                : null;
    }

    private static string DescribeSkew(long skewMs) =>
        string.Create(
            CultureInfo.InvariantCulture,
            $"The node's clock is {Math.Abs(skewMs) / 1000.0:0.#} s {(skewMs < 0 ? "behind" : "ahead of")} the other members' clocks."
        );

    // Returns the delay of the slowest member in the fastest quorum of the others, or of the slowest one if they form no quorum.
    private int? GetQuorumDelayMs(MemberSet others, Votes votes, Func<MemberDelays, int> select)
    {
        int? delayMs = null;
        var fastest = MemberSet.Empty;
        foreach (var member in others.OrderBy(member => select(_peers[member].Delays)))
        {
            if (votes.IsQuorum(fastest))
                break;
            fastest = fastest.With(member);
            delayMs = select(_peers[member].Delays);
        }
        return delayMs;
    }

    private bool IsMuchLonger(long delayMs, long referenceMs) => delayMs - (SlowFactor * referenceMs) > limits.SlowMarginMs;

    /// <summary>The median of the last seven samples, which ignores single outliers such as a garbage collection.</summary>
    private sealed class RecentMedian
    {
        private readonly int[] _samples = new int[7];
        private int _next;

        public int Value { get; private set; }

        public int Max => _samples.Max();

        public void Add(long sample)
        {
            _samples[_next] = (int)Math.Clamp(sample, 0, int.MaxValue);
            _next = (_next + 1) % _samples.Length;
            Value = _samples.Order().ElementAt(_samples.Length / 2);
        }
    }
}
