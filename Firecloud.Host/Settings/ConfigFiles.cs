using Akka.Configuration;
using Akka.Configuration.Hocon;
using Firecloud.Transport;

namespace Firecloud.Host.Settings;

/// <summary>
/// Reads HOCON files; <c>include "other.conf"</c> is taken relative to the file. What nobody would read in them is an error.
/// </summary>
internal static class ConfigFiles
{
    private const int MaxDepth = 8;

    /// <exception cref="ConfigurationException">The file is missing, can't be read as HOCON, or holds what is no
    /// setting.</exception>
    public static Config Read(string file)
    {
        try
        {
            var root = Parse(Path.GetFullPath(file), 0);
            var config = new Config(root);
            HoconText.CheckSubstitutions(file, config);
            KnownSettings.Check(config);
            foreach (var name in root.Value.GetObject().Items.Keys)
            {
                // Others are there for substitutions.
                if (
                    name is "akka" or "firecloud"
                    || root.Substitutions.Any(s => $"{s.Path}.".StartsWith($"{name}.", StringComparison.Ordinal))
                )
                    continue;
                throw new ConfigurationException(
                    $"{file}: nothing reads {name}. Settings are in the sections firecloud and akka."
                );
            }
            return config;
        }
        catch (Exception e) when (e is not (ConfigurationException or IOException or UnauthorizedAccessException))
        {
            throw new ConfigurationException(
                $"{file} can't be read as HOCON: {e.Message}. Write one 'key = value' per line; ${{path}} stands for another setting.",
                e
            );
        }
    }

    private static HoconRoot Parse(string file, int depth)
    {
        if (depth > MaxDepth)
            throw new ConfigurationException(
                $"{file}: files are included more than {MaxDepth} deep; do they include each other?"
            );
        if (!File.Exists(file))
            throw new ConfigurationException(
                $"{file} does not exist; give the path of a HOCON file, for example hocon/node-0.conf."
            );
        var folder = Path.GetDirectoryName(file)!;
        var text = File.ReadAllText(file);
        HoconText.Check(file, text);
        return Parser.Parse(text, name => Parse(Path.Combine(folder, name), depth + 1));
    }
}
