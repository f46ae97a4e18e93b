// The scrub slowly and repeatedly reads the entire store, so that silent disk corruption is found while the other replicas still
// have intact copies. RocksDB verifies the block checksums, and this class verifies the checksum of each value. The scrub does
// not cover cached blocks, obsolete entries or the write-ahead log.
//
// The Record and Index tables must list the same keys, but a lookup per row would cost far more than the scan. Instead, the scrub
// XORs each row's key hash into one digest per Merkle tree leaf, so matching rows of the two tables cancel out. If a digest is
// not 0 after a pass, a second pass looks up the keys of that leaf to identify the corrupt key.
//
// Each step uses a new iterator, because a snapshot for the whole pass would prevent RocksDB from reclaiming disk space. A step
// therefore first corrects the digests for the rows that were created or deleted behind the scrub's position.
using System.Diagnostics;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage.Records;
using RocksDbSharp;

namespace Firecloud.Storage;

/// <summary>
/// Reads a store in the background to detect corruption. The scrub stops at the first error or when it is disposed.
/// </summary>
internal sealed class RocksScrub(
    RocksDirectory directory,
    RocksStoreOptions options,
    LargeValueSizes largeValues,
    BulkStepPacer pacer
) : IDisposable
{
    private const int StepBytes = 512 << 10;

    // The rate limit adds this many bytes for each row, so that it also bounds the CPU time for small rows.
    private const int RowCostBytes = 256;
    private const int LookupCostBytes = 4096;

    private readonly ManualResetEventSlim _stop = new();
    private readonly ulong[] _digests = new ulong[options.Shards * MerkleTree.LeafCount];
    private HashSet<int> _suspectedLeaves = [];
    private Thread? _thread;
    private byte[] _position = []; // The current pass has read all rows before this row key.
    private long _unchargedMicros;
    private long _pacerDelayMicros;
    private long _bytesRead;
    private long _completedPasses;

    /// <summary>Gets the total number of key and value bytes read so far. This property can be read from any thread.</summary>
    public long BytesRead => Interlocked.Read(ref _bytesRead);

    /// <summary>Gets the number of completed passes over the store. This property can be read from any thread.</summary>
    public long CompletedPasses => Interlocked.Read(ref _completedPasses);

    /// <summary>Gets the number of passes after which the digests of the Record and Index tables differed.</summary>
    public int Mismatches { get; private set; }

    /// <summary>Starts the scrub on a low-priority thread.</summary>
    public void Start(Action<Exception> onFailure)
    {
        _thread = new Thread(() => Run(onFailure))
        {
            IsBackground = true,
            Priority = ThreadPriority.Lowest,
            Name = "firecloud-scrub",
        };
        _thread.Start();
    }

    /// <summary>Stops the scrub and waits for the current step. The failure callback must not call this method.</summary>
    public void Dispose()
    {
        _stop.Set();
        _thread?.Join();
        _stop.Dispose();
    }

    /// <summary>
    /// Reports the time spent scrubbing to the pacer of background work, and fetches the delay that the pacer requests. Only the
    /// replica's thread may call this method.
    /// </summary>
    public void Pace()
    {
        if (Interlocked.Exchange(ref _unchargedMicros, 0) is > 0 and var elapsedMicros)
            pacer.Charge(elapsedMicros);
        Interlocked.Exchange(ref _pacerDelayMicros, pacer.DelayMicros);
    }

    /// <summary>Verifies the next rows of the store and returns the delay before the following step.</summary>
    public TimeSpan Step()
    {
        using var iterator = directory.OpenTrackedIterator(OnKeyCreatedOrRemoved);
        var cost = 0L;
        var started = Stopwatch.GetTimestamp();
        for (iterator.Seek(_position); iterator.Valid(); iterator.Next())
        {
            cost += VerifyRow(iterator.GetKeySpan(), iterator.GetValueSpan());
            if (cost >= StepBytes)
                break;
        }
        Interlocked.Add(ref _unchargedMicros, (long)Stopwatch.GetElapsedTime(started).TotalMicroseconds);
        var seconds = (double)cost / options.ScrubBytesPerSecond + Interlocked.Read(ref _pacerDelayMicros) / 1e6;
        if (iterator.Valid())
            _position = [.. iterator.GetKeySpan(), 0];
        else
            seconds = Math.Max(seconds, CompletePass(iterator).TotalSeconds);
        return TimeSpan.FromSeconds(seconds);
    }

    private void Run(Action<Exception> onFailure)
    {
        try
        {
            for (var pause = TimeSpan.Zero; !_stop.Wait(pause); pause = Step()) { }
        }
        catch (Exception e) when (e is StoreCorruptedException or StoreFailedException)
        {
            directory.StopTracking();
            onFailure(e);
        }
    }

    // Verifies one row, and returns its cost in bytes for the rate limit.
    private long VerifyRow(ReadOnlySpan<byte> rowKey, ReadOnlySpan<byte> value)
    {
        directory.VerifyChecksum(rowKey, value);
        Interlocked.Add(ref _bytesRead, rowKey.Length + value.Length);
        var cost = rowKey.Length + value.Length + RowCostBytes;
        var isRecord = rowKey[0] == (byte)RocksTable.Record;
        if (!isRecord && rowKey[0] != (byte)RocksTable.Index)
            return cost;
        var key = new Key(rowKey[(isRecord ? 1 : RocksLayout.PrefixLength)..].ToArray());
        // Record the sizes of large values for the request scheduler. After a restart, the scrub usually reads a value before any
        // client does.
        var valueBytes = value.Length + RecordRow.GetSeparateBytes(value[RocksLayout.ChecksumLength..]);
        if (valueBytes >= LargeValueSizes.MinBytes)
            largeValues.Set(key, valueBytes);
        var leafIndex = GetLeafIndex(key);
        // Skip an index row that is stored under the wrong leaf, so that it cannot hide the absence of the correct row.
        if (isRecord || RocksLayout.ShardOf(rowKey) * MerkleTree.LeafCount + rowKey[RocksLayout.PrefixLength - 1] == leafIndex)
            _digests[leafIndex] ^= key.Hash;
        if (!_suspectedLeaves.Contains(leafIndex))
            return cost;
        directory.Keys.Verify(key);
        return cost + LookupCostBytes;
    }

    private void OnKeyCreatedOrRemoved(Key key)
    {
        var indexRow = RocksLayout.KeyOf(RocksTable.Index, key.Shard(options.Shards), key.Leaf, key.Span);
        if (HasPassed(RocksLayout.RecordKey(key.Span)) != HasPassed(indexRow))
            _digests[GetLeafIndex(key)] ^= key.Hash;

        bool HasPassed(ReadOnlySpan<byte> rowKey) => rowKey.SequenceCompareTo(_position) < 0;
    }

    // Returns the delay before the next pass.
    private TimeSpan CompletePass(Iterator iterator)
    {
        directory.ThrowIfTruncated(iterator, _position is [.. var lastRow, _] ? lastRow : []);
        directory.StopTracking();
        _suspectedLeaves = [.. Enumerable.Range(0, _digests.Length).Where(leafIndex => _digests[leafIndex] != 0)];
        Array.Clear(_digests);
        _position = [];
        Interlocked.Increment(ref _completedPasses);
        if (_suspectedLeaves.Count == 0)
            return options.ScrubInterval;
        Mismatches++;
        return TimeSpan.Zero;
    }

    private int GetLeafIndex(Key key) => key.Shard(options.Shards) * MerkleTree.LeafCount + key.Leaf;
}
