using Akka.Configuration;

namespace Firecloud.Host.Settings;

/// <summary>The settings from one configuration source.</summary>
/// <param name="Source">The name of the source: a file path, an environment variable or a command-line option.</param>
/// <param name="Values">The settings that the source specifies.</param>
internal sealed record SettingsLayer(string Source, Config Values)
{
    /// <summary>Creates a layer from HOCON text that is relative to the <c>firecloud</c> section.</summary>
    public static SettingsLayer Parse(string source, string setting) =>
        new(source, ConfigurationFactory.ParseString($"firecloud.{setting}"));

    /// <summary>Merges settings layers into one configuration, without adding default values.</summary>
    /// <param name="layers">The layers to merge, highest precedence first.</param>
    public static Config Merge(IEnumerable<SettingsLayer> layers) =>
        layers.Aggregate(Config.Empty, (merged, layer) => merged.WithFallback(layer.Values));
}
