using System.Text;
using System.Text.Unicode;
using Firecloud.Client.Bulk;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Backup;

/// <summary>Writes the records of a restore or an import to a cluster.</summary>
/// <param name="client">A client that is connected to the target cluster.</param>
internal sealed class RecordLoader(FirecloudClient client)
{
    private static readonly TimeSpan AttemptTimeout = TimeSpan.FromSeconds(10);

    /// <summary>Gets a value indicating whether the puts are marked with <see cref="Operation.IsRestore"/>.</summary>
    public bool RestoresCell { get; init; }

    /// <summary>Writes the records and completes the step.</summary>
    /// <exception cref="FirecloudOutcomeUnknownException">A record could not be written.</exception>
    public async Task WriteAsync(IAsyncEnumerable<BackupRecord> records, ProgressStep step, CancellationToken stop)
    {
        var writer = new BulkWriter(puts => client.RunAsync(puts, AttemptTimeout, stop), IsRetried, step);
        await writer.RunAsync(records.Select(record => (new Key(record.Key), CreatePut(record)))).ConfigureAwait(false);
        if (writer.Failures is [var (key, failure), ..])
        {
            stop.ThrowIfCancellationRequested();
            var name = Utf8.IsValid(key.Bytes) ? $"\"{Encoding.UTF8.GetString(key.Bytes)}\"" : Convert.ToHexString(key.Bytes);
            throw new FirecloudOutcomeUnknownException($"The key {name} could not be written: {failure.Message}");
        }
        step.Complete();

        // Retrying after an unknown outcome is safe, because no other client is expected to write these keys.
        bool IsRetried(OperationResult result) =>
            result.Reason is not (RefusalCode.BadRequest or RefusalCode.PermissionDenied)
            && !stop.IsCancellationRequested
            && client.Operations.IsOpen;
    }

    private Operation CreatePut(BackupRecord record) =>
        record.ToPut() with
        {
            IsBulk = true,
            IsRestore = RestoresCell,
            ExpectedVersion = RestoresCell ? record.Version : default,
        };
}
