using Firecloud.Protocol.Model;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Pairs the records of a stream with the local records of the same keys. It reads the store sequentially, which costs a small
/// fraction of one lookup per key.
/// </summary>
/// <param name="stream">The stream of records from a quorum.</param>
/// <param name="store">The replica's record store.</param>
/// <param name="limits">The limits of the stream.</param>
internal sealed class StreamJoin(RecordStream stream, IRecordStore store, StreamLimits limits)
{
    private const int MaxLocalBytesPerStep = 1 << 20;

    // The unprocessed rest of a streamed batch. A batch takes several calls if its key interval has many more local records.
    private StreamRun? _unfinished;

    public RecordStream Stream => stream;

    public bool HasWork => _unfinished is not null || stream.HasRun;

    public bool IsDone => _unfinished is null && stream.IsDone;

    /// <summary>Gets the <see cref="StreamRun.Round"/> of the records that <see cref="Next"/> has last returned.</summary>
    public long Round { get; private set; }

    /// <summary>
    /// Returns the next pairs of remote and local records in key order. A missing record is <see cref="Record.None"/>.
    /// </summary>
    public List<(StreamedRecord Remote, StoredRecord Local)> Next()
    {
        var run = _unfinished;
        _unfinished = null;
        if (run is null && !stream.TryTake(out run))
            return [];
        Round = run.Round;
        if (run.MatchesLocalSlice)
            return [];
        var remote = run.Records;
        var next = 0;
        var localRecords = 0;
        var localBytes = 0L;
        var pairs = new List<(StreamedRecord, StoredRecord)>(remote.Count);
        foreach (var (key, local) in store.GetRange(run.Interval, isReverse: false, int.MaxValue))
        {
            for (; next < remote.Count && Key.ByBytes.Compare(remote[next].Key, key) < 0; next++)
                pairs.Add((remote[next], StoredRecord.None));
            if (next < remote.Count && remote[next].Key == key)
            {
                pairs.Add((remote[next], local));
                next++;
            }
            else
            {
                pairs.Add((new StreamedRecord(key, Record.None, false), local));
            }
            localBytes += key.Length + local.Record.SizeInBytes;
            localRecords++;
            if (localRecords <= limits.SliceRecords && localBytes < MaxLocalBytesPerStep)
                continue;
            if (run.Interval.After(key.Span, isReverse: false) is { } rest)
                _unfinished = run with { Interval = rest, Records = remote[next..] };
            return pairs;
        }
        for (; next < remote.Count; next++)
            pairs.Add((remote[next], StoredRecord.None));
        return pairs;
    }
}
