// The scrub slowly and repeatedly reads the entire store, so that silent disk corruption is found while the other replicas still
// have intact copies.
//
// Each step resumes where the previous step ended and uses a new iterator, because a long-lived iterator would prevent RocksDB
// from deleting compacted files. RocksDB verifies the block checksums, and this class verifies the checksum of each value and
// that the records and the key index contain the same keys. The scrub does not cover cached blocks, obsolete entries or the
// write-ahead log.
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;

namespace Firecloud.Storage;

/// <summary>
/// Reads a store in the background to detect corruption. The scrub stops at the first error or when it is disposed.
/// </summary>
internal sealed class RocksScrub : IDisposable
{
    private const int StepBytes = 256 << 10;

    // The rate limit counts each comparison with the key index as this many bytes, because the comparison is a random read.
    private const int LookupCostBytes = 1024;
    private static readonly TimeSpan DefaultPassInterval = TimeSpan.FromHours(1);

    private readonly RocksDirectory _directory;
    private readonly LargeValueSizes _largeValues;
    private readonly long _bytesPerSecond;
    private readonly TimeSpan _passInterval;
    private readonly Action<Exception> _onFailure;
    private readonly ManualResetEventSlim _stop = new();
    private readonly Thread _thread;
    private byte[] _nextKey = [];
    private long _bytesRead;
    private long _completedPasses;

    /// <summary>Starts the scrub immediately on a low-priority thread.</summary>
    internal RocksScrub(
        RocksDirectory directory,
        LargeValueSizes largeValues,
        long bytesPerSecond,
        Action<Exception> onFailure,
        TimeSpan? passInterval = null
    )
    {
        (_directory, _bytesPerSecond, _onFailure, _passInterval) = (
            directory,
            bytesPerSecond,
            onFailure,
            passInterval ?? DefaultPassInterval
        );
        _largeValues = largeValues;
        _thread = new Thread(Run)
        {
            IsBackground = true,
            Priority = ThreadPriority.Lowest,
            Name = "firecloud-scrub",
        };
        _thread.Start();
    }

    /// <summary>Gets the total number of key and value bytes read so far. This property can be read from any thread.</summary>
    public long BytesRead => Interlocked.Read(ref _bytesRead);

    /// <summary>Gets the number of completed passes over the store. This property can be read from any thread.</summary>
    public long CompletedPasses => Interlocked.Read(ref _completedPasses);

    /// <summary>
    /// Stops the scrub and waits for the current chunk to be verified. This method must not be called from the failure callback.
    /// </summary>
    public void Dispose()
    {
        _stop.Set();
        _thread.Join();
        _stop.Dispose();
    }

    private void Run()
    {
        try
        {
            for (var pause = TimeSpan.Zero; !_stop.Wait(pause); pause = Step()) { }
        }
        catch (Exception e) when (e is StoreCorruptedException or StoreFailedException)
        {
            _onFailure(e);
        }
    }

    // Verifies the next chunk of the store and returns the delay before the following chunk.
    private TimeSpan Step()
    {
        var (bytes, cost) = (0L, 0L);
        byte[]? resumeKey = null;
        foreach (var (key, value) in _directory.ScanAll(_nextKey))
        {
            if (cost >= StepBytes)
            {
                resumeKey = key;
                break;
            }
            _directory.VerifyChecksum(key, value);
            // After a restart, the scrub is usually the first reader of a large value.
            if (value.Length >= LargeValueSizes.MinBytes && key[0] == (byte)RocksTable.Record)
                _largeValues.Set(new Key(key[1..]), value.Length);
            bytes += key.Length + value.Length;
            cost += key.Length + value.Length + (_directory.Keys.Verify(key) ? LookupCostBytes : 0);
        }
        Interlocked.Add(ref _bytesRead, bytes);
        _nextKey = resumeKey ?? [];
        if (resumeKey is null)
            Interlocked.Increment(ref _completedPasses);
        var delay = TimeSpan.FromSeconds((double)cost / _bytesPerSecond);
        return resumeKey is not null || delay > _passInterval ? delay : _passInterval;
    }
}
