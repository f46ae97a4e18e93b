using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Decides when a replica syncs its store, and what takes effect with each sync. Only one sync runs at a time, and the changes
/// that are made meanwhile wait for the next one.
/// </summary>
internal sealed class SyncOrder
{
    private ConfigurationRecord? _syncingConfiguration;

    public bool IsSyncing { get; private set; }

    /// <summary>Gets or sets a value indicating whether a sync is needed even if nothing has changed.</summary>
    public bool IsRequested { get; set; }

    /// <summary>Gets or sets the stored configuration record that waits for the next sync, or null.</summary>
    public ConfigurationRecord? PendingConfiguration { get; set; }

    /// <summary>Gets a value indicating whether a sync was requested or a configuration waits for one.</summary>
    public bool HasPendingWork => IsRequested || PendingConfiguration is not null;

    public void Start()
    {
        IsSyncing = true;
        IsRequested = false;
        _syncingConfiguration = PendingConfiguration;
        PendingConfiguration = null;
    }

    /// <summary>Ends the running sync, and returns the configuration record that it has made durable, or null.</summary>
    public ConfigurationRecord? Complete()
    {
        var synced = _syncingConfiguration;
        _syncingConfiguration = null;
        IsSyncing = false;
        return synced;
    }
}
