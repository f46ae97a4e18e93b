namespace Firecloud.Lab.PowerLoss;

/// <summary>
/// An activity during which the power fails. The values are declared in an order in which a new cluster can encounter them.
/// </summary>
internal enum CrashPoint
{
    DirectoryCreation,

    /// <summary>The first start of a node, before its database exists.</summary>
    StoreCreation,

    /// <summary>The bootstrap of the cluster, from the creation of the databases until all members can vote.</summary>
    Bootstrap,
    LogWrite,
    LogReplay,
    Flush,
    BlobFile,
    RecycledLog,

    /// <summary>A write batch overwrites old data in a recycled write-ahead log file.</summary>
    LogOverwrite,
    Compaction,

    /// <summary>A member that has lost its disk copies the records of the other members.</summary>
    Recovery,

    /// <summary>A member moves a corrupt or incomplete store aside, and creates a new one.</summary>
    StoreReplacement,
    Backup,

    /// <summary>The moment at which a backup is reported as complete.</summary>
    BackupReport,
    FailedStoreSync,
    FailedBackupSync,
}
