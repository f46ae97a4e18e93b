namespace Firecloud.Protocol.Model;

/// <summary>The maximum sizes of the keys and values that clients may send.</summary>
/// <param name="MaxKeyBytes">The maximum key length, in bytes.</param>
/// <param name="MaxValueBytes">The maximum value length, in bytes.</param>
internal sealed record SizeLimits(int MaxKeyBytes, int MaxValueBytes)
{
    /// <summary>The error message for a key that has no bytes.</summary>
    public const string EmptyKeyError = "The key is empty. A key must have at least one byte.";

    /// <summary>The hard limit on the size of a commit in the commit log, in bytes. The settings can only lower it.</summary>
    public const int MaxLogBytes = 2 << 20;

    /// <summary>The size from which one write occupies a slow link for a good part of its timeout, in bytes.</summary>
    public const int LargeWriteBytes = 4 << 20;

    /// <summary>Returns a conservative estimate of the time to replicate the given number of bytes, in milliseconds.</summary>
    /// <remarks>The estimate assumes four transfers at 100 Mbit/s: one to the owner, and three to the other replicas.</remarks>
    public static long EstimateTransferMs(long bytes) => 4 * (bytes / (8 << 10));

    /// <summary>Combines two sets of limits by taking the minimum of each limit.</summary>
    public static SizeLimits Min(SizeLimits left, SizeLimits right) =>
        new(Math.Min(left.MaxKeyBytes, right.MaxKeyBytes), Math.Min(left.MaxValueBytes, right.MaxValueBytes))
        {
            MaxCommitBytes = Math.Min(left.MaxCommitBytes, right.MaxCommitBytes),
        };

    /// <summary>Checks that a key is neither empty nor reserved, and that the key and the value are within the limits.</summary>
    /// <param name="key">The key of the request.</param>
    /// <param name="valueLength">The length of the value in bytes, or 0 if the request has no value.</param>
    /// <param name="allowReservedKeys">True if the sender may access the keys that are reserved for internal use.</param>
    /// <returns>An error message, or null if the request is valid.</returns>
    public string? Validate(ReadOnlySpan<byte> key, int valueLength, bool allowReservedKeys = false)
    {
        if (key.IsEmpty)
            return EmptyKeyError;
        if (!allowReservedKeys && ReservedKeys.Contains(key))
            return ReservedKeys.Error;
        if (DatabaseKeys.Contains(key))
            return DatabaseKeys.Error;
        if (key.Length > MaxKeyBytes)
            return $"The key has {key.Length} bytes, but the limit is {MaxKeyBytes} (firecloud.limits.key). Use a shorter key, or raise the limit on every node.";
        return ValidateValue(valueLength);
    }

    /// <summary>
    /// Validates a request like <see cref="Validate"/>, but also accepts the key of a lock, in which case the key size limit
    /// applies to the lock's name. The caller must already have rejected any reserved key that a user supplied.
    /// </summary>
    internal string? ValidateKeyOrLock(ReadOnlySpan<byte> key, int valueLength, bool allowReservedKeys = false) =>
        LockNames.BelongsToLock(key)
            ? ValidateLock(LockNames.TrimPrefix(key), valueLength)
            : Validate(key, valueLength, allowReservedKeys);

    /// <summary>Validates a request like <see cref="Validate"/>, but for a stored key of any database.</summary>
    internal string? ValidateStored(ReadOnlySpan<byte> key, int valueLength, bool allowReservedKeys = false) =>
        Validate(DatabaseKeys.TrimPrefix(key), valueLength, allowReservedKeys);

    /// <summary>Checks the name of a lock and the length of its value.</summary>
    internal string? ValidateLock(ReadOnlySpan<byte> name, int valueLength)
    {
        var nameLength = name.Length;
        if (nameLength == 0)
            return LockNames.EmptyNameError;
        if (DatabaseKeys.Contains(name))
            return DatabaseKeys.Error;
        if (nameLength > MaxKeyBytes)
            return $"The lock name has {nameLength} bytes, but the limit is {MaxKeyBytes} (firecloud.limits.key). Use a shorter name, or raise the limit on every node.";
        return ValidateValue(valueLength);
    }

    /// <summary>
    /// Validates a request like <see cref="ValidateKeyOrLock"/>, but also accepts keys of databases, transactions and backups.
    /// </summary>
    internal string? ValidateRequest(Key key, Operation operation, bool allowReservedKeys = false) =>
        operation is AtomicReadOperation { Keys: var keys }
            ? keys.Select(each => ValidateStored(each.Span, 0)).FirstOrDefault(error => error is not null)
        : operation.Kind == OperationKind.Snapshot || LastBackup.IsAccess(key, operation) ? null
        : operation.Kind == OperationKind.DeleteRange
            ? key == ReservedKeys.Configuration ? null
                : "The deletion of a range requires the key of the configuration."
        : PageKeys.Contains(key.Span) ? ValidatePage(key, operation)
        : operation.Kind == OperationKind.Commit && !TransactionKeys.IsSlot(key.Span) ? "A commit requires a commit slot."
        : LockNames.BelongsToLock(key.Span) ? ValidateLock(KeyNames.Get(key.Span), operation.Value?.Length ?? 0)
        : !TransactionKeys.Contains(key) ? ValidateStored(key.Span, operation.Value?.Length ?? 0, allowReservedKeys)
        : operation is { Kind: OperationKind.Get or OperationKind.Put or OperationKind.CompareVersionAndSet, ReturnsOld: false }
        || operation.Kind is OperationKind.Pull or OperationKind.Commit
        || (TransactionKeys.IsBackupList(key) && operation is { Update.Change: UpdateChange.Set, ReturnsOld: false })
            ? ValidateCommit(operation.Value?.Length ?? 0)
        : ReservedKeys.Error;

    /// <summary>
    /// Gets the maximum encoded size of a transaction's writes, in bytes. It is at least <see cref="MaxRecordBytes"/>.
    /// </summary>
    internal long MaxCommitBytes
    {
        get => Math.Max(field, MaxRecordBytes);
        init => field = value > MaxRecordBytes ? value : 0;
    }

    /// <summary>
    /// Gets the maximum size of the data in any record other than a commit, in bytes. A record can hold two values (current and
    /// previous).
    /// </summary>
    internal long MaxRecordBytes => Math.Max(2 * (long)MaxValueBytes, 64 << 10);

    /// <summary>
    /// Gets the maximum size of a commit that uses the commit log, in bytes. The limit is low, because a takeover rewrites the
    /// log before it serves any key.
    /// </summary>
    internal long MaxLoggedBytes => Math.Min(MaxRecordBytes, MaxLogBytes);

    /// <summary>Gets the size above which a B+-tree node splits, in bytes.</summary>
    internal int PageBytes => Math.Clamp(MaxValueBytes / 4, 32, 3800);

    /// <summary>Gets the maximum total size of the B+-tree pages that one command may read, in bytes.</summary>
    internal long MaxTreeReadBytes => Math.Max(64 << 20, 4 * MaxCommitBytes);

    /// <summary>Gets the maximum total size of the B+-tree pages that one command may create in memory, in bytes.</summary>
    internal long MaxTreeWriteBytes => Math.Max(4096L * PageBytes, 4 * MaxCommitBytes);

    /// <summary>
    /// Gets the maximum total size of the B+-tree pages that a commit may rewrite in rounds, in bytes. The rewrite needs little
    /// memory, but must end before its locks reach their maximum age.
    /// </summary>
    internal long MaxTreeRewriteBytes => Math.Max(65_536L * PageBytes, MaxTreeWriteBytes);

    /// <summary>Gets the maximum number of elements that one command may look up in order to remove them.</summary>
    internal long MaxTreeRemovals => Math.Max(Math.Max(4096L * PageBytes, 4 * MaxRecordBytes), MaxCommitBytes) / 64;

    /// <summary>Checks the encoded size of a transaction's writes, in bytes.</summary>
    internal string? ValidateCommit(long bytes) =>
        bytes > MaxCommitBytes
            ? $"The transaction writes {bytes} bytes, including its keys and about 30 bytes for each key, but the limit is {MaxCommitBytes} (firecloud.limits.transaction). Write less in each transaction, or raise the limit on every node."
            : null;

    /// <summary>Checks the length of a value, in bytes.</summary>
    internal string? ValidateValue(int valueLength) =>
        valueLength > MaxValueBytes
            ? $"The value has {valueLength} bytes, but the limit is {MaxValueBytes} (firecloud.limits.value). Split the value, or raise the limit on every node."
            : null;

    private string? ValidatePageSize(int bytes) =>
        bytes > MaxRecordBytes
            ? $"The page has {bytes} bytes, but the limit is {MaxRecordBytes} (twice firecloud.limits.value). Use smaller elements."
            : null;

    private string? ValidatePage(Key page, Operation operation) =>
        operation is { IsBlind: true } or { Restore: not null } or { Kind: OperationKind.Get or OperationKind.Pull }
            ? ValidateStored(PageKeys.GetCollectionKey(page.Span), 0) ?? ValidatePageSize(operation.Value?.Length ?? 0)
            : ReservedKeys.Error;
}
