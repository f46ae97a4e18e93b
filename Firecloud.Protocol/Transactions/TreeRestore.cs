using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>
/// Replaces a key's value with a B-tree that was built outside a transaction. To protect the new pages from garbage collection
/// until the commit, the restore either registers in the list of running backups or holds the key's lock. See "Restoring
/// collections" in docs/internals/backups.md.
/// </summary>
/// <param name="context">The state that the client's transactions share.</param>
/// <param name="key">The key of the collection.</param>
internal sealed class TreeRestore(TransactionContext context, Key key)
{
    private static readonly OperationResult Unregistered = OperationResult.Refused(
        RefusalCode.BadRequest,
        "The registration that protects the collection from garbage collection has expired, because it was not renewed in time."
    );

    private Transaction? _transaction;

    /// <summary>Gets the B-tree ID under which <see cref="CreatePagePut"/> stores pages.</summary>
    public UInt128 TreeId { get; private set; } = context.Rules.Transactions.GetRestoredTreeId(context.CreateRandomId());

    /// <summary>Gets the result of the latest commit attempt, or null until that attempt completes.</summary>
    public OperationResult? Result => _transaction?.Result;

    /// <summary>Gets the outcome of the possibly conditional put of the root. The outcome is valid only after a commit.</summary>
    public Outcome Outcome { get; private set; }

    /// <summary>Gets the version of the root, which is valid only after a commit that has applied the put.</summary>
    public RecordVersion Version => _transaction!.Keys[0].NewVersion;

    public (Key Key, Operation Operation) CreatePagePut(TreePage page) =>
        (PageKeys.Create(key, TreeId, page.Id), Operation.Put(page.Value));

    /// <summary>
    /// Commits the root of a B-tree whose pages are already stored. The caller only has to send each phase's requests.
    /// </summary>
    /// <param name="put">The put of the root, whose tree ID is replaced.</param>
    /// <param name="registration">The entry added to the shard's list of running backups before any page was stored.</param>
    /// <param name="timeoutMs">The timeout of the transaction, in milliseconds.</param>
    /// <param name="priority">The priority of the transaction.</param>
    public IEnumerable<Phase> CommitRegistered(Operation put, RunningBackup registration, int timeoutMs, long priority) =>
        Commit(put, attempt => Verify(attempt, registration), timeoutMs, priority);

    /// <summary>
    /// Stores all B-tree pages while the key is locked, and then commits the root. The lock protects the pages from garbage
    /// collection, so the restore need not register as a running backup.
    /// </summary>
    public IEnumerable<Phase> CommitWithPages(Operation put, IEnumerable<TreePage> pages, int timeoutMs, long priority) =>
        Commit(put, attempt => PutPages(attempt, pages, put.IsBulk), timeoutMs, priority);

    private IEnumerable<Phase> Commit(
        Operation put,
        Func<TransactionAttempt, IEnumerable<Phase>> prepare,
        int timeoutMs,
        long priority
    )
    {
        var target = new TransactionKey(key, mayWrite: true);
        var transaction = new Transaction(context, [target], timeoutMs, priority);
        _transaction = transaction;
        foreach (var phase in transaction.Run())
        {
            if (phase != Phase.Evaluation)
            {
                yield return phase;
                continue;
            }
            foreach (var preparation in prepare(transaction.Attempt!))
                yield return preparation;
            var root = TreeRoot.Decode(put.ValueKind, put.Value!) with { Id = TreeId };
            Outcome = PutRoot(target, put with { Value = root.Encode() });
        }
    }

    // The transaction's copy of a key has no version, so a condition on the version is evaluated here.
    private static Outcome PutRoot(TransactionKey target, Operation put)
    {
        if (put.Update is not { If: UpdateCondition.VersionEquals } update)
            return target.Run(put, int.MaxValue).Outcome;
        return target.Read.Version == put.ExpectedVersion
            ? target.Run(put with { Update = update with { If = UpdateCondition.None } }, int.MaxValue).Outcome
            : Outcome.NotMatched;
    }

    // Checks that the restore is still in the list of running backups. The key is locked during the check, so a garbage collector
    // that later finds the list empty also sees the outcome of the attempt.
    private IEnumerable<Phase> Verify(TransactionAttempt attempt, RunningBackup registration)
    {
        var list = new Phase([(context.GetBackupList(key), Operation.Get)], attempt.RemainingUntilCommitMs) { IsUrgent = true };
        yield return list;
        if (!attempt.HasSucceeded(list.Results[0], key))
            yield break;
        var found = RunningBackup.Find(list.Results[0].Value, registration.Id);
        if (!context.Rules.Transactions.IsStillRegistered((found.Id, found.Attempt), (registration.Id, registration.Attempt)))
            attempt.Abort(Unregistered);
    }

    private IEnumerable<Phase> PutPages(TransactionAttempt attempt, IEnumerable<TreePage> pages, bool isBulk)
    {
        attempt.ReserveLockTime(PageWriter.EstimatePutMs(pages.Select(page => page.Value)));
        if (attempt.HasFailed)
            yield break;
        // Use a new tree ID, because garbage collection may be about to delete the pages of an earlier attempt.
        TreeId = context.Rules.Transactions.GetRestoredTreeId(context.CreateRandomId());
        var writes = pages.Select(CreatePagePut).Select(page => (page.Key, page.Operation with { IsBulk = isBulk }));
        foreach (var round in writes.Chunk(PageSet.MaxPagesPerRound))
        {
            var puts = new Phase(round, attempt.RemainingUntilCommitMs) { IsUrgent = true };
            yield return puts;
            if (!Array.TrueForAll(puts.Results, result => attempt.HasSucceeded(result, key)))
                yield break;
        }
    }
}
