using Akka.Configuration;

namespace Firecloud.Persistence;

/// <summary>Provides the IDs and default settings of the plugins, for applications that configure Akka with HOCON.</summary>
public static class FirecloudPersistence
{
    /// <summary>The value of <c>akka.persistence.journal.plugin</c> that selects the journal.</summary>
    public const string JournalPluginId = "akka.persistence.journal.firecloud";

    /// <summary>The value of <c>akka.persistence.snapshot-store.plugin</c> that selects the snapshot store.</summary>
    public const string SnapshotStorePluginId = "akka.persistence.snapshot-store.firecloud";

    /// <summary>Gets the default settings of the plugins. Add them as a fallback to the actor system's configuration.</summary>
    public static Config DefaultConfiguration { get; } =
        ConfigurationFactory.FromResource<PersistenceSettings>("Firecloud.Persistence.reference.conf");
}
