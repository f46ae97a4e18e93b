using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for garbage-collecting the B-tree pages of collections. See docs/internals/collections.md.</summary>
internal class PageRules
{
    /// <summary>
    /// Returns true if the garbage collector may read a tree's root, which requires that no backup or restore is running in the
    /// shard. A running restore could later commit a root that refers to pages that appear to be garbage. Mutation tests cover
    /// this rule with the mutant CollectorSkipsFirstBackupCheck.
    /// </summary>
    public virtual bool AllowsRootRead(byte[]? backups) => backups is null;

    /// <summary>
    /// Returns the operation with which the garbage collector reads a tree's root. The read waits at the owner if the key is
    /// locked, because the transaction may have written pages that the root does not refer to yet. Mutation tests cover this rule
    /// with the mutant CollectorIgnoresLock.
    /// </summary>
    public virtual Operation CreateRootRead() => TransactionStep.WaitingPeek;

    /// <summary>
    /// Returns true if the garbage collector may delete unreachable pages, which requires that no backup is running in the shard.
    /// A running backup may still need the pages of an earlier root. Mutation tests cover this rule with the mutant
    /// CollectorSkipsSecondBackupCheck.
    /// </summary>
    public virtual bool AllowsDeletion(byte[]? backups) => backups is null;

    /// <summary>
    /// Returns true if a traversal of a tree has found every reachable page. If another garbage collector has deleted an interior
    /// page, the traversal misses that page's children, which may still be in use. Mutation tests cover this rule with the mutant
    /// CollectorSkipsMissingPage.
    /// </summary>
    public virtual bool IsWalkComplete(int unreadablePages) => unreadablePages == 0;
}
