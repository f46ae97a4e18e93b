using Akka.Configuration;
using Akka.Configuration.Hocon;
using Firecloud.Common.Settings;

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
    public static Config Read(string file, ISet<string>? opened = null) => ReadLayer(file, opened).Values;

    /// <summary>Reads a file like <see cref="Read"/>, and keeps the line of each setting for later error messages.</summary>
    /// <inheritdoc cref="Read"/>
    public static SettingsLayer ReadLayer(string file, ISet<string>? opened = null)
    {
        var (root, locations) = Parse(Path.GetFullPath(file), 0, opened);
        var layer = new SettingsLayer(file, new Config(root)) { Locations = locations };
        HoconValidator.CheckSubstitutions(file, layer.Values);
        SettingsLayer.Validate([layer], KnownSettings.Check);
        foreach (var name in root.Value.GetObject().Items.Keys)
        {
            // A top-level key other than "firecloud" and "akka" is allowed only if a HOCON substitution refers to the key.
            if (name is "akka" or "firecloud" || root.Substitutions.Any(s => HoconSyntax.Overlap(s.Path, name)))
                continue;
            throw new ConfigurationException(
                $"{layer.Locate(name)}: unknown top-level key '{SecretText.Redact(name)}'. Settings must be in the firecloud or akka section."
            );
        }
        return layer;
    }

    private static (HoconRoot Root, Dictionary<string, string> Locations) Parse(string file, int depth, ISet<string>? opened)
    {
        opened?.Add(file);
        if (!File.Exists(file))
            throw new ConfigurationException(
                $"The configuration file {file} does not exist. Specify the path of a HOCON file, for example hocon/node-0.conf."
            );
        var syntax = HoconValidator.Check(file, File.ReadAllText(file));
        var locations = new Dictionary<string, string>();
        var includes = new Queue<HoconInclude>(syntax.Includes);
        var located = 0;
        try
        {
            var root = Parser.Parse(syntax.Text, name =>
                Include(Path.Combine(Path.GetDirectoryName(file)!, name), includes.Dequeue())
            );
            LocateAssignments(syntax.Assignments.Count);
            return (root, locations);
        }
        catch (Exception e) when (e is not (ConfigurationException or IOException or UnauthorizedAccessException))
        {
            // Omit the parser's message, because it quotes the text around the error, which may contain a secret.
            throw syntax.References.Find(reference => e.Message == $"Unresolved substitution: {reference.Target}") is { } missing
                ? syntax.Error(
                    missing.Path,
                    $"${{{SecretText.Redact(missing.Target)}}} is not a setting of this file. Environment variables are not substituted.",
                    missing.Line
                )
                : new ConfigurationException(
                    $"Failed to parse {file} as HOCON. Use one 'key = value' per line, and ${{path}} to refer to another setting."
                );
        }

        void LocateAssignments(int count)
        {
            for (; located < count; located++)
                locations[syntax.Assignments[located].Path] = $"{file}, line {syntax.Assignments[located].Line}";
        }

        HoconRoot Include(string path, HoconInclude include)
        {
            if (depth == MaxIncludeDepth)
                throw syntax.Error(
                    "",
                    $"includes are nested more than {MaxIncludeDepth} levels deep. Check for circular includes.",
                    include.Line
                );
            opened?.Add(path);
            if (!File.Exists(path))
                throw syntax.Error("", $"the included file {path} does not exist.", include.Line);
            LocateAssignments(include.PrecedingAssignments);
            var included = Parse(path, depth + 1, opened);
            foreach (var (name, location) in included.Locations)
                locations[HoconSyntax.Join(include.Section, name)] = location;
            return included.Root;
        }
    }
}
