using Akka.Configuration;
using Firecloud.Common.Settings;

namespace Firecloud.Host.Settings;

/// <summary>The settings from one configuration source.</summary>
/// <param name="Source">The name of the source: a file path, an environment variable or a command-line option.</param>
/// <param name="Values">The settings that the source specifies.</param>
internal sealed record SettingsLayer(string Source, Config Values)
{
    /// <summary>Gets the file and the line of each setting, by path, if the source is a file.</summary>
    public IReadOnlyDictionary<string, string> Locations { get; init; } = new Dictionary<string, string>();

    /// <summary>Creates a layer from HOCON text that is relative to the <c>firecloud</c> section.</summary>
    public static SettingsLayer Parse(string source, string setting) =>
        new(source, ConfigurationFactory.ParseString($"firecloud.{setting}"));

    /// <summary>Merges settings layers into one configuration, without adding default values.</summary>
    /// <param name="layers">The layers to merge, highest precedence first.</param>
    public static Config Merge(IEnumerable<SettingsLayer> layers) =>
        layers.Aggregate(Config.Empty, (merged, layer) => merged.WithFallback(layer.Values));

    /// <summary>Passes the merged settings to an action, and adds the source of a setting that the action rejects.</summary>
    /// <param name="layers">The layers to merge, highest precedence first.</param>
    /// <param name="read">An action whose error messages start with the path of the invalid setting.</param>
    /// <exception cref="ConfigurationException">The action has rejected a setting.</exception>
    public static void Validate(IReadOnlyList<SettingsLayer> layers, Action<Config> read)
    {
        try
        {
            read(Merge(layers));
        }
        catch (ConfigurationException e)
        {
            var path = e.Message.Split(' ', '[', ',', ':')[0];
            if (layers.FirstOrDefault(layer => SettingTypes.Find(layer.Values, path) is not null) is not { } source)
                throw;
            throw new ConfigurationException($"{source.Locate(path)}: {e.Message}");
        }
    }

    /// <summary>Returns the file and the line of a setting or a section, or otherwise the name of the source.</summary>
    public string Locate(string path) => Locations.FirstOrDefault(entry => HoconSyntax.Overlap(entry.Key, path)).Value ?? Source;
}
