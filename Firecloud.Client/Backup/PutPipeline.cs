using System.Diagnostics;
using System.Threading.Channels;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Backup;

/// <summary>
/// Writes many keys with bounded concurrency and retries failed puts. Puts of the same key are applied in the order in which they
/// were added.
/// </summary>
internal sealed class PutPipeline : IAsyncDisposable
{
    private const int MaxWorkers = 128;
    private const int MaxInFlightBytes = 32 << 20; // The maximum total size of the values in flight.
    private static readonly TimeSpan AttemptTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);

    private readonly FirecloudClient _client;
    private readonly Channel<BackupRecord>[] _queues;
    private readonly Task[] _workers;
    private readonly CancellationTokenSource _stop;
    private Exception? _failure;
    private long _completedCount;
    private long _bytes;

    /// <summary>Creates the pipeline and starts its workers.</summary>
    /// <param name="client">A client that is connected to the target cluster.</param>
    /// <param name="maxValueLength">
    /// The length in bytes of the longest value that will be added, which determines the number of workers.
    /// </param>
    /// <param name="cancellationToken">A token that stops the workers.</param>
    public PutPipeline(FirecloudClient client, int maxValueLength, CancellationToken cancellationToken)
    {
        _client = client;
        _stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        var workerCount = Math.Clamp(MaxInFlightBytes / Math.Max(1, maxValueLength), 4, MaxWorkers);
        _queues = [.. Enumerable.Range(0, workerCount).Select(_ => Channel.CreateBounded<BackupRecord>(1))];
        _workers = [.. _queues.Select(RunWorkerAsync)];
    }

    /// <summary>Gets the time for which a failing put is retried.</summary>
    public TimeSpan RetryTimeout { get; init; } = TimeSpan.FromSeconds(60);

    /// <summary>Gets a value indicating whether the puts are marked with <see cref="Operation.IsRestore"/>.</summary>
    public bool RestoresCell { get; init; }

    /// <summary>Gets the number of completed puts.</summary>
    public long CompletedCount => Interlocked.Read(ref _completedCount);

    /// <summary>Gets the total size of the keys and values of the completed puts, in bytes.</summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>Queues a put, and waits if the queue of the key's worker is full.</summary>
    public async ValueTask AddAsync(BackupRecord record)
    {
        var queue = _queues[(new Key(record.Key).GetHashCode() & int.MaxValue) % _queues.Length];
        try
        {
            await queue.Writer.WriteAsync(record, _stop.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (_failure is not null)
        {
            throw _failure;
        }
    }

    /// <summary>Waits until all queued puts have completed, and throws if any put failed.</summary>
    public async Task CompleteAsync()
    {
        foreach (var queue in _queues)
            queue.Writer.Complete();
        await Task.WhenAll(_workers).ConfigureAwait(false);
        if (_failure is not null)
            throw _failure;
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync().ConfigureAwait(false);
        await Task.WhenAll(_workers).ConfigureAwait(false);
        _stop.Dispose();
    }

    private async Task RunWorkerAsync(Channel<BackupRecord> queue)
    {
        try
        {
            await foreach (var record in queue.Reader.ReadAllAsync(_stop.Token).ConfigureAwait(false))
            {
                await PutAsync(record).ConfigureAwait(false);
                Interlocked.Increment(ref _completedCount);
                Interlocked.Add(ref _bytes, record.Key.Length + record.Value.Length);
            }
        }
        catch (Exception e)
        {
            Interlocked.CompareExchange(ref _failure, e, null);
            await _stop.CancelAsync().ConfigureAwait(false);
        }
    }

    // Writes a record and retries on failure. Retrying after an unknown outcome is safe, because no other client is expected to
    // write these keys. If an imported file contains a key twice, the later line wins despite any retries.
    private async Task PutAsync(BackupRecord record)
    {
        var clock = Stopwatch.StartNew();
        var put = RestoresCell ? record.ToPut() with { IsRestore = true, ExpectedVersion = record.Version } : record.ToPut();
        while (true)
        {
            var result = await _client.RunAsync(record.Key, put, AttemptTimeout, _stop.Token).ConfigureAwait(false);
            if (result.Kind == ResultKind.Done)
                return;
            _stop.Token.ThrowIfCancellationRequested();
            if (result.Reason is RefusalCode.BadRequest or RefusalCode.PermissionDenied || clock.Elapsed > RetryTimeout)
            {
                throw new FirecloudOutcomeUnknownException(
                    $"The key {FormatKey(record.Key)} could not be written: {result.Message}"
                );
            }
            await Task.Delay(RetryDelay, _stop.Token).ConfigureAwait(false);
        }
    }

    internal static string FormatKey(byte[] key) =>
        System.Text.Unicode.Utf8.IsValid(key) ? $"\"{System.Text.Encoding.UTF8.GetString(key)}\"" : Convert.ToHexString(key);
}
