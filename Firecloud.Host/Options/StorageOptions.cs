using System.CommandLine;
using Akka.Configuration;
using Firecloud.Common.Settings;
using Firecloud.Host.Settings;

namespace Firecloud.Host.Options;

/// <summary>
/// Defines the <c>--data</c> and <c>--memory</c> options, which override the storage settings of the configuration file.
/// </summary>
internal static class StorageOptions
{
    private static readonly Option<string?> DataDirectoryOption = new("--data")
    {
        Description =
            "The data directory of this node, which is created if it does not exist. Overrides firecloud.storage.data-dir.",
        HelpName = "DIR",
    };

    private static readonly Option<bool> MemoryOption = new("--memory")
    {
        Description =
            "Store data in memory only. The node loses its data when it restarts. Equivalent to firecloud.storage.kind = memory.",
    };

    public static void AddTo(Command command)
    {
        command.Options.Add(DataDirectoryOption);
        command.Options.Add(MemoryOption);
    }

    /// <summary>Converts the storage options on the command line into node settings.</summary>
    /// <exception cref="ConfigurationException">Both <c>--data</c> and <c>--memory</c> were specified.</exception>
    public static IEnumerable<SettingsLayer> Read(ParseResult parseResult) =>
        (parseResult.GetValue(DataDirectoryOption), parseResult.GetValue(MemoryOption)) switch
        {
            (not null, true) => throw new ConfigurationException(
                "--data and --memory are mutually exclusive. Specify only one of them."
            ),
            (null, true) => [SettingsLayer.Parse(MemoryOption.Name, "storage.kind = memory")],
            ({ } directory, _) =>
            [
                SettingsLayer.Parse(DataDirectoryOption.Name, $"storage {{ kind = disk, data-dir = {Hocon.Quote(directory)} }}"),
            ],
            _ => [],
        };
}
