using Firecloud.Actors.Node;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Server.Web;

/// <summary>Reads the time of the last backup for the metrics and the status page. This class is thread-safe.</summary>
internal sealed class LastBackupReader(FirecloudNode node, TimeProvider time)
{
    private const int ReadTimeoutMs = 500;
    private static readonly TimeSpan WaitTimeout = TimeSpan.FromSeconds(1);

    private long _unixMs = -1;

    /// <summary>Gets the start of the last backup in Unix milliseconds, 0 if there is none, or null before a read.</summary>
    public long? UnixMs => Volatile.Read(ref _unixMs) is >= 0 and var ms ? ms : null;

    /// <summary>Reads the time. A failure keeps the last value, so that an outage neither raises nor clears an alert.</summary>
    public async Task RefreshAsync()
    {
        var read = new PendingCall(LastBackup.Key, Operation.Get, ReadTimeoutMs) { IsInternal = true };
        node.Submit(read);
        try
        {
            if (await read.Task.WaitAsync(WaitTimeout, time) is { Kind: ResultKind.Done } result)
                Volatile.Write(ref _unixMs, LastBackup.DecodeUnixMs(result.Value));
        }
        catch (TimeoutException)
        {
            // A stalled coordinator must not block the other metrics or the status.
        }
    }
}
