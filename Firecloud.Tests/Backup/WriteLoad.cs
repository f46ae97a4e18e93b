using System.Globalization;
using System.Text;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Clusters;

namespace Firecloud.Tests.Backup;

/// <summary>
/// Runs 16 concurrent writers that put and delete the keys k0, k1, and so on, and checks the recorded history for
/// linearizability. Each backup appears in the history as a read of every key.
/// </summary>
internal sealed class WriteLoad(FirecloudClient client, int keyCount, int seed)
{
    private const int WriterCount = 16;

    private readonly HistoryRecorder _recorder = new();
    private long _operations;

    public long Operations => Interlocked.Read(ref _operations);

    /// <summary>
    /// Runs the writers before, during and after the given action, and then checks the history for linearizability.
    /// </summary>
    public async Task<CheckResult> RunAsync(Func<Task> action)
    {
        using var stop = new CancellationTokenSource();
        var writers = Enumerable
            .Range(0, WriterCount)
            .Select(i => Task.Run(() => WriteAsync(i, new Random(seed + i), stop.Token)))
            .ToArray();
        try
        {
            await Polling.UntilIncreasedAsync(() => Operations, 1000);
            await action();
            await Polling.UntilIncreasedAsync(() => Operations, 200);
        }
        finally
        {
            await stop.CancelAsync();
            await Task.WhenAll(writers);
        }
        return LinearizabilityChecker.Check(_recorder.ToHistory());
    }

    public HistoryRecorder.Token[] RecordGetInvocations() =>
        [.. Enumerable.Range(0, keyCount).Select(i => _recorder.Call(Operation.Get(WriterCount, $"k{i}")))];

    public void RecordGetResults(HistoryRecorder.Token[] calls, Dictionary<string, BackupRecord> saved)
    {
        for (var i = 0; i < keyCount; i++)
        {
            var exists = saved.TryGetValue($"k{i}", out var record);
            _recorder.Return(
                calls[i],
                exists
                    ? Response.Read(Encoding.UTF8.GetString(record!.Value), new EntryVersion(record.Version).ToHistoryVersion())
                    : Response.Read(null, null)
            );
        }
    }

    private async Task WriteAsync(int writer, Random random, CancellationToken stop)
    {
        for (var i = 0; !stop.IsCancellationRequested; i++)
        {
            var (key, value) = ($"k{random.Next(keyCount)}", string.Create(CultureInfo.InvariantCulture, $"{writer}.{i}"));
            if (random.Next(2) == 0)
            {
                var put = _recorder.Call(Operation.Put(writer, key, value));
                _recorder.Return(
                    put,
                    ToCheckerResult(await client.PutAsync(key, value, cancellationToken: CancellationToken.None).AsResult(), v =>
                        Response.Written(v.ToHistoryVersion())
                    )
                );
            }
            else
            {
                var delete = _recorder.Call(Operation.Delete(writer, key));
                _recorder.Return(
                    delete,
                    ToCheckerResult(await client.DeleteAsync(key, cancellationToken: CancellationToken.None).AsResult(), _ =>
                        Response.Written()
                    )
                );
            }
            Interlocked.Increment(ref _operations);
        }
    }

    private static Response ToCheckerResult<T>(FirecloudResult<T> clientResult, Func<T, Response> convert) =>
        clientResult switch
        {
            Done<T> result => convert(result.Value),
            Refused<T> => Response.Refused,
            _ => Response.Unknown,
        };
}
