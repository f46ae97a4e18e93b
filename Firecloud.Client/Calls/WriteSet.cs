using Firecloud.Client.Entries;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Calls;

/// <summary>Changes a stream. It can run several times, so each run must replace the results of the earlier ones.</summary>
/// <param name="stream">The stream, which need not exist.</param>
/// <param name="nowMs">The cluster time, in Unix milliseconds.</param>
internal delegate void StreamEdit(StreamTree stream, long nowMs);

/// <summary>The keys that a transaction has acquired.</summary>
internal interface IAcquiredKeys
{
    TransactionKey GetState(Key key);

    /// <inheritdoc cref="Workspace.TryRun" path="/summary|/returns"/>
    Phase? TryRun(Key key, Operation operation, out OperationResult result);
}

/// <summary>Writes that take effect together and in order, in a command group or in a transaction of their own.</summary>
internal sealed class WriteSet
{
    private readonly List<(Key Key, Operation? Operation, StreamEdit? Edit)> _writes = [];

    /// <summary>Gets the keys that the writes need. A key can appear more than once.</summary>
    public List<KeyUse> Keys { get; } = [];

    /// <summary>Gets the size of the written values, in bytes.</summary>
    public long Bytes { get; private set; }

    /// <summary>Gets a value indicating whether a write uses a key that all writers of a stream or a lock share.</summary>
    public bool HasSharedKeys { get; private set; }

    /// <summary>Gets the writes other than the edits of streams.</summary>
    public IEnumerable<(Key Key, Operation Operation)> Operations =>
        _writes.Where(write => write.Operation is not null).Select(write => (write.Key, write.Operation!));

    /// <summary>Gets the result of the last write that <see cref="Apply"/> has evaluated.</summary>
    public OperationResult LastResult { get; private set; }

    /// <summary>Gets the result with which the transaction must abort after <see cref="Apply"/>, or null.</summary>
    public OperationResult? Failure { get; private set; }

    public void Add(Key key, Operation operation)
    {
        var attachmentKeys = (operation as AttachedOperation)?.Attachment.GetKeys(key) ?? [];
        _writes.Add((key, operation, null));
        HasSharedKeys |= attachmentKeys.Length > 0;
        Declare(key, operation.Value?.Length ?? 0);
        Keys.AddRange(attachmentKeys);
    }

    /// <summary>Adds the edit of a stream, which writes about the given number of bytes.</summary>
    public void Add(Key key, StreamEdit edit, int bytes)
    {
        _writes.Add((key, null, edit));
        HasSharedKeys = true;
        Declare(key, bytes);
    }

    /// <summary>Evaluates the writes, and yields the reads of the B-tree pages that they need.</summary>
    public IEnumerable<Phase> Apply(IAcquiredKeys keys)
    {
        Failure = null;
        foreach (var (key, write, edit) in _writes)
        {
            var operation = write ?? CreateOperation(edit!, keys.GetState(key));
            OperationResult result;
            while (keys.TryRun(key, operation, out result) is { } fetch)
                yield return fetch;
            LastResult = result;
            var hasFailed = result is { Kind: not ResultKind.Done } or { Outcome: Outcome.NotANumber or Outcome.TooLarge };
            Failure = hasFailed ? result : Register(keys, key, operation);
            if (Failure is not null)
                yield break;
        }
    }

    // The time is the lower bound, because an ID in the future would raise all later IDs of the stream.
    private static CollectionOperation CreateOperation(StreamEdit edit, TransactionKey key) =>
        CollectionOperation.EditStream(stream => edit(stream, key.Read.OwnerEarliestMs));

    private static OperationResult? Register(IAcquiredKeys keys, Key written, Operation write) =>
        (write as AttachedOperation)?.Attachment.Register(written, (key, operation) =>
        {
            keys.TryRun(key, operation, out var result); // These operations need no pages.
            return result;
        });

    private void Declare(Key key, int bytes)
    {
        Keys.Add(new KeyUse(key, MayWrite: true, NeedsValue: true));
        Bytes += key.Length + bytes;
    }
}
