namespace Firecloud.Lab.PowerLoss;

/// <summary>An activity during which the power fails. The order of the values is a valid plan for a new cluster.</summary>
internal enum CrashPoint
{
    DirectoryCreation,

    /// <summary>The first start of a node, before its database exists.</summary>
    StoreCreation,

    /// <summary>The rest of the first start, until all members vote.</summary>
    Bootstrap,
    LogWrite,
    LogReplay,
    Flush,
    BlobFile,
    RecycledLog,

    /// <summary>A batch overwrites old batches in a recycled log.</summary>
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
