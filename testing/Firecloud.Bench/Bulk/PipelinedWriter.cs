using System.Diagnostics;
using Firecloud.TestSupport.Clients;

namespace Firecloud.Bench.Bulk;

/// <summary>Sends RESP commands at the highest rate that a node accepts, and retries those that fail.</summary>
internal sealed class PipelinedWriter(int port, int valueBytes)
{
    private const int Connections = 32;
    private const int MaxDepth = 64;
    private const int MaxBytesInFlight = 8 << 20;

    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(20);
    private static readonly TimeSpan MaxRetryTime = TimeSpan.FromMinutes(1);

    private long _accepted;
    private long _failed;

    public long Accepted => Interlocked.Read(ref _accepted);

    public long Failed => Interlocked.Read(ref _failed);

    public async Task WriteAsync(IEnumerable<byte[][]> commands, CancellationToken stop = default)
    {
        using var batches = commands.Chunk(Math.Clamp(MaxBytesInFlight / Connections / valueBytes, 1, MaxDepth)).GetEnumerator();
        var parallelism = new ParallelOptions { MaxDegreeOfParallelism = Connections, CancellationToken = stop };
        await Parallel.ForAsync(0, Connections, parallelism, async (_, token) =>
        {
            await using var client = await RespClient.ConnectAsync("127.0.0.1", port, cancellationToken: token);
            while (TakeBatch() is { } batch)
                await SendAsync(client, [.. batch.Select(RespClient.EncodeCommand)], token);
        });

        byte[][][]? TakeBatch()
        {
            lock (batches)
                return batches.MoveNext() ? batches.Current : null;
        }
    }

    private async Task SendAsync(RespClient client, byte[][] pending, CancellationToken stop)
    {
        for (var clock = Stopwatch.StartNew(); ; await Task.Delay(RetryDelay, stop))
        {
            await client.SendAsync(pending.SelectMany(command => command).ToArray(), stop);
            var replies = await client.ReadAsync(pending.Length, stop);
            pending = [.. pending.Where((_, i) => replies[i].IsError)];
            Interlocked.Add(ref _accepted, replies.Length - pending.Length);
            Interlocked.Add(ref _failed, pending.Length);
            if (pending.Length == 0)
                return;
            if (clock.Elapsed > MaxRetryTime)
                throw new TimeoutException($"A write failed for {MaxRetryTime.TotalSeconds} s: {replies.First(r => r.IsError)}");
        }
    }
}
