using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Actors.Access;

/// <summary>Defines the only writes that a backup user may send: its registration, and the time of the last backup.</summary>
/// <param name="shards">The number of shards of the cluster.</param>
/// <param name="nowUnixMs">The node's wall-clock time.</param>
internal sealed class BackupRights(int shards, long nowUnixMs)
{
    /// <summary>The maximum size of a shard's list of running backups, which allows for 141 entries.</summary>
    public const int MaxListBytes = 4096;

    // A time in the future would silence the backup age alert even after the user has been removed.
    private const int MaxClockLeadMinutes = 60;

    /// <summary>Returns true if a key is one of those in which a backup keeps its state.</summary>
    public static bool IsBackupKey(Key key) => key == LastBackup.Key || TransactionKeys.IsBackupList(key);

    /// <summary>Returns the reason why an operation on a <see cref="IsBackupKey">backup key</see> is forbidden.</summary>
    /// <returns>Null if the operation is allowed.</returns>
    public string? GetDenial(Key key, Operation operation)
    {
        var isPlain = operation is not AtomicReadOperation and { RequiresAdmin: false, Step: null, ValueKind: ValueKind.String };
        var isAllowed = isPlain && (key == LastBackup.Key ? IsTimeAccess(operation) : IsListAccess(key, operation));
        return isAllowed
            ? null
            : $"Permission denied: a backup user may only register a backup in a list of at most {MaxListBytes} bytes, and "
                + $"record a time that is at most {MaxClockLeadMinutes} minutes ahead of the node's clock. Check the clocks.";
    }

    private bool IsTimeAccess(Operation operation) =>
        operation.IsGet
        || (
            operation is { Kind: OperationKind.Put, ExpiresAt: 0, Value.Length: sizeof(long) }
            && LastBackup.DecodeUnixMs(operation.Value) <= nowUnixMs + (MaxClockLeadMinutes * 60_000L)
        );

    // Each shard has one list, which has a lease. The stored data is therefore bounded, and disappears with the client.
    private bool IsListAccess(Key key, Operation operation) =>
        key == TransactionKeys.ForBackupList(key.Shard(shards), shards)
        && operation
            is { Kind: OperationKind.Get }
                or { Kind: OperationKind.CompareVersionAndSet, Value: null }
                or {
                    Kind: OperationKind.Update,
                    Update: { Change: UpdateChange.Set, Expiry: ExpiryRule.At },
                    LeaseMs: > 0 and <= RunningBackup.LifetimeMs,
                    Value.Length: <= MaxListBytes,
                };
}
