using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for the pages of trees. See docs/internals/collections.md.</summary>
internal class PageRules
{
    /// <summary>
    /// Returns true if a shard's list of backups permits the collector to read a root. A restore that is registered now may
    /// commit a root for the listed pages after that read. Mutation tests cover this rule with the mutant
    /// CollectorSkipsFirstBackupCheck.
    /// </summary>
    public virtual bool AllowsRootRead(byte[]? backups) => backups is null;

    /// <summary>
    /// Returns the operation with which the collector reads a root. It waits for a lock, whose holder may have written listed
    /// pages. Mutation tests cover this rule with the mutant CollectorIgnoresLock.
    /// </summary>
    public virtual Operation CreateRootRead() => Operation.Get;

    /// <summary>
    /// Returns true if a shard's list of backups permits the collector to use the root that it has read. A backup that is
    /// registered now may have read an earlier root. Mutation tests cover this rule with the mutant
    /// CollectorSkipsSecondBackupCheck.
    /// </summary>
    public virtual bool AllowsDeletion(byte[]? backups) => backups is null;

    /// <summary>
    /// Returns true if a walk has found every reachable page. The children of an interior page that another collector has deleted
    /// may still be in use. Mutation tests cover this rule with the mutant CollectorSkipsMissingPage.
    /// </summary>
    public virtual bool IsWalkComplete(int unreadablePages) => unreadablePages == 0;
}
