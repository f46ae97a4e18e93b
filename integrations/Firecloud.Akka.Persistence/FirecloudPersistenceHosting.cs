using System.Text;
using Akka.Configuration;
using Akka.Hosting;
using Akka.Persistence.Hosting;
using Firecloud.Persistence;

namespace Firecloud.Hosting;

/// <summary>The options of <see cref="FirecloudPersistenceHosting.WithFirecloudPersistence"/>.</summary>
public sealed class FirecloudPersistenceOptions
{
    /// <summary>
    /// Gets the prefix of all persistence keys, or null to use the HOCON setting, whose default is <c>akka/</c>. Applications
    /// that share a Firecloud cluster need different prefixes.
    /// </summary>
    public string? KeyPrefix { get; init; }

    /// <summary>Gets a value indicating whether Firecloud is the default persistence plugin. The default is true.</summary>
    public bool IsDefaultPlugin { get; init; } = true;
}

/// <summary>Provides the extension method that adds the Akka.Persistence plugins to an actor system.</summary>
public static class FirecloudPersistenceHosting
{
    /// <summary>
    /// Adds the journal, the snapshot store and <see cref="FirecloudReadJournal"/>. They use the client that <c>WithFirecloud</c>
    /// or <c>WithFirecloudNode</c> configures.
    /// </summary>
    /// <param name="builder">The builder of the actor system.</param>
    /// <param name="options">The options, or null to use the defaults.</param>
    /// <param name="journalBuilder">Adds event adapters or a health check to the journal.</param>
    public static AkkaConfigurationBuilder WithFirecloudPersistence(
        this AkkaConfigurationBuilder builder,
        FirecloudPersistenceOptions? options = null,
        Action<AkkaPersistenceJournalBuilder>? journalBuilder = null
    )
    {
        ArgumentNullException.ThrowIfNull(builder);
        options ??= new();
        var hocon = new StringBuilder();
        if (options.IsDefaultPlugin)
            hocon.AppendLine("akka.persistence.snapshot-store.plugin = " + FirecloudPersistence.SnapshotStorePluginId);
        if (options.KeyPrefix is { } prefix)
        {
            var setting = $".key-prefix = \"{string.Concat(prefix.Select(c => $"\\u{(int)c:x4}"))}\"";
            hocon.Append(FirecloudPersistence.JournalPluginId).AppendLine(setting);
            hocon.Append(FirecloudPersistence.SnapshotStorePluginId).AppendLine(setting);
        }
        return builder
            .WithJournal(new Journal(options.IsDefaultPlugin), journalBuilder)
            .AddHocon(hocon.ToString(), HoconAddMode.Prepend)
            .AddHocon(FirecloudPersistence.DefaultConfiguration, HoconAddMode.Append)
            // Create the client at startup to report missing connection settings early. Akka creates plugins on first use, and
            // would report the error only as a recovery timeout.
            .AddStartup((system, _) => system.Firecloud());
    }

    private sealed class Journal(bool isDefault) : JournalOptions(isDefault)
    {
        public override string Identifier { get; set; } = "firecloud";

        protected override Config InternalDefaultConfig => FirecloudPersistence.DefaultConfiguration.GetConfig(PluginId);
    }
}
