using Akka.Configuration;
using Akka.Configuration.Hocon;
using Firecloud.Transport.Settings;

namespace Firecloud.Host.Settings;

/// <summary>
/// Reads HOCON configuration files and rejects unknown settings. The path in <c>include "other.conf"</c> is resolved relative to
/// the including file.
/// </summary>
internal static class ConfigFiles
{
    private const int MaxIncludeDepth = 8;

    /// <param name="file">The path of the file.</param>
    /// <param name="opened">A set that receives the paths of the file and of the files that it includes.</param>
    /// <exception cref="ConfigurationException">
    /// The file does not exist, is not valid HOCON, or contains an unknown setting.
    /// </exception>
    public static Config Read(string file, ISet<string>? opened = null)
    {
        try
        {
            var root = Parse(Path.GetFullPath(file), 0, opened);
            var config = new Config(root);
            HoconValidator.CheckSubstitutions(file, config);
            KnownSettings.Check(config);
            foreach (var name in root.Value.GetObject().Items.Keys)
            {
                // A top-level key other than "firecloud" and "akka" is allowed only if a HOCON substitution refers to the key.
                if (
                    name is "akka" or "firecloud"
                    || root.Substitutions.Any(s => $"{s.Path}.".StartsWith($"{name}.", StringComparison.Ordinal))
                )
                    continue;
                throw new ConfigurationException(
                    $"{file}: unknown top-level key '{Secrets.Redact(name)}'. Settings must be in the firecloud or akka section."
                );
            }
            return config;
        }
        catch (Exception e) when (e is not (ConfigurationException or IOException or UnauthorizedAccessException))
        {
            // The parser's other messages quote the text around the error, which may contain a secret.
            var detail = e.Message.StartsWith("Unresolved substitution", StringComparison.Ordinal)
                ? $": {Secrets.Redact(e.Message)}"
                : "";
            throw new ConfigurationException(
                $"Failed to parse {file} as HOCON{detail}. Use one 'key = value' per line, and ${{path}} to refer to another setting."
            );
        }
    }

    private static HoconRoot Parse(string file, int depth, ISet<string>? opened)
    {
        opened?.Add(file);
        if (depth > MaxIncludeDepth)
            throw new ConfigurationException(
                $"{file}: includes are nested more than {MaxIncludeDepth} levels deep. Check for circular includes."
            );
        if (!File.Exists(file))
            throw new ConfigurationException(
                $"The configuration file {file} does not exist. Specify the path of a HOCON file, for example hocon/node-0.conf."
            );
        var directory = Path.GetDirectoryName(file)!;
        var text = File.ReadAllText(file);
        HoconValidator.Check(file, text);
        return Parser.Parse(text, name => Parse(Path.Combine(directory, name), depth + 1, opened));
    }
}
