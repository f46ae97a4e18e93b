using System.CommandLine;
using Akka.Configuration;
using Firecloud.Client;
using Firecloud.Host.Settings;

namespace Firecloud.Host.Commands;

/// <summary>Where a node keeps its records, on the command line: stronger than its configuration file.</summary>
internal static class StorageOptions
{
    private static readonly Option<string?> Data = new("--data")
    {
        Description = "The folder for this node's records; made where it does not exist (firecloud.storage.data-dir).",
        HelpName = "FOLDER",
    };

    private static readonly Option<bool> Memory = new("--memory")
    {
        Description = "Keep records in memory only: a restart forgets them (firecloud.storage.kind = memory).",
    };

    public static void AddTo(Command command)
    {
        command.Options.Add(Data);
        command.Options.Add(Memory);
    }

    /// <summary>What the command line says of the storage.</summary>
    /// <exception cref="ConfigurationException">Both were given.</exception>
    public static IEnumerable<SettingsLayer> Read(ParseResult parsed) =>
        (parsed.GetValue(Data), parsed.GetValue(Memory)) switch
        {
            (not null, true) => throw new ConfigurationException("--data and --memory exclude each other; give one."),
            (null, true) => [new(Memory.Name, ConfigurationFactory.ParseString("firecloud.storage.kind = memory"))],
            ({ } folder, _) =>
            [
                new(
                    Data.Name,
                    ConfigurationFactory.ParseString(
                        $"firecloud.storage {{\nkind = disk\ndata-dir = {ClientSystem.Quoted(folder)}\n}}"
                    )
                ),
            ],
            _ => [],
        };
}
