using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

/// <summary>Starts the random range reads of a simulation run and collects their results.</summary>
internal sealed class RangeWorkload(Simulation simulation)
{
    // One more than a node's concurrency limit for range reads, so that some reads have to queue.
    private const int MaxConcurrentScans = 4;

    // The reads are numbered separately, so that their numbers differ from those of the other operations.
    private const int FirstReadNumber = 100_000;

    private readonly List<SimRangeScan> _scans = [];
    private readonly List<ClientOperation> _reads = [];
    private readonly SimRandom _random = simulation.Random;

    /// <summary>
    /// Gets the range results expressed as gets: one for each key in a result page's interval, even if the page omitted the key.
    /// </summary>
    public IReadOnlyList<ClientOperation> Reads => _reads;

    /// <summary>Gets or sets a description of the first malformed result page, or null if there was none.</summary>
    public string? Violation { get; set; }

    /// <summary>Gets a range read that has not reached the end of its interval, or null if there is none.</summary>
    public SimRangeScan? Unfinished => _scans.Find(s => !s.IsDone);

    /// <summary>Starts a read of a random interval with the probability <see cref="SimOptions.RangeReadRate"/>.</summary>
    public void MaybeStartScan()
    {
        if (!_random.Chance(simulation.Options.RangeReadRate) || _scans.Count(s => !s.IsDone) >= MaxConcurrentScans)
            return;
        var (first, second) = (ChooseBound(), ChooseBound());
        var (start, end) = first.AsSpan().SequenceCompareTo(second) <= 0 ? (first, second) : (second, first);
        Start(new KeyInterval(_random.OneIn(2) ? [] : start, _random.OneIn(2) ? null : end));
    }

    /// <summary>Starts a read of all keys, which must complete because the cluster has healed.</summary>
    public void StartFinalScan() => Start(KeyInterval.All);

    public void AddRead(int node, Key key, in OperationResult result, long calledAt, long returnedAt) =>
        _reads.Add(
            new ClientOperation(FirstReadNumber + _reads.Count, node, key, Operation.Get)
            {
                CalledAt = calledAt,
                ReturnedAt = returnedAt,
                Result = result,
            }
        );

    private void Start(KeyInterval interval)
    {
        var request = new RangeRequest(interval, _random.Pick(1, 1, 2, 3, 100), TimeoutMs: 0)
        {
            IsReverse = _random.OneIn(2),
            WithValues = _random.OneIn(2),
            WithStatistics = true,
            ReadsReservedKeys = simulation.Options.UsesLockKeys,
        };
        var shards = simulation.Options.Shards;
        if (_random.OneIn(4))
        {
            var (first, end) = (interval.Start is [] ? 0 : ChooseLeaf(), LeafOrder.CountLeaves(shards));
            var leaves = LeafOrder.GetInterval(first, interval.End is null ? end : Math.Max(first, ChooseLeaf() + 1));
            request = request with { Interval = leaves, InLeafOrder = true, IsReverse = false, WithStatistics = false };
        }
        var scan = new SimRangeScan(simulation, this, request, new RangeOrder(request.IsReverse, request.InLeafOrder, shards));
        _scans.Add(scan);
        scan.RequestPage();
    }

    private long ChooseLeaf() => LeafOrder.GetLeaf(_random.Pick(simulation.Keys), simulation.Options.Shards);

    // Returns a key, its immediate successor, or a bound between two keys.
    private byte[] ChooseBound()
    {
        var key = _random.Pick(simulation.Keys).Span;
        return _random.OneIn(2) ? key.ToArray() : [.. key, _random.Pick(byte.MinValue, byte.MaxValue)];
    }
}
