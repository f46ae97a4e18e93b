using System.CommandLine;
using Firecloud.Common.Settings;
using Firecloud.Host.Settings;

namespace Firecloud.Host.Options;

/// <summary>Defines the <c>--address</c> and <c>--join</c> options of a spare node, and the <c>--zone</c> option.</summary>
internal static class JoinOptions
{
    private static readonly Option<string?> Address = new("--address")
    {
        Description = "The UDP address on which this node listens when it joins as a spare. Overrides firecloud.join.address.",
        HelpName = "host:port",
    };

    private static readonly Option<string[]> Join = new("--join")
    {
        Description =
            "The addresses of members that the spare contacts first, separated by commas. Overrides firecloud.join.seeds.",
        HelpName = "host:port",
    };

    private static readonly Option<string?> Zone = new("--zone")
    {
        Description = "The failure zone of this node, such as a rack or an availability zone. Overrides firecloud.zone.",
        HelpName = "NAME",
    };

    public static void AddTo(Command command)
    {
        command.Options.Add(Address);
        command.Options.Add(Join);
        command.Options.Add(Zone);
    }

    /// <summary>
    /// Returns true if <c>--address</c> or <c>--join</c> is specified. These options start a spare node, which needs no
    /// configuration file.
    /// </summary>
    public static bool IsSpare(ParseResult parseResult) =>
        parseResult.GetValue(Address) is not null || parseResult.GetValue(Join) is [_, ..];

    /// <summary>Converts the options on the command line into node settings.</summary>
    public static IEnumerable<SettingsLayer> Read(ParseResult parseResult)
    {
        if (parseResult.GetValue(Address) is { } address)
            yield return SettingsLayer.Parse(Address.Name, $"join.address = {Hocon.Quote(address)}");
        if (parseResult.GetValue(Join) is [_, ..] seeds)
            yield return SettingsLayer.Parse(
                Join.Name,
                $"join.seeds = {Hocon.List(seeds.SelectMany(list => list.Split(',', StringSplitOptions.TrimEntries)))}"
            );
        if (parseResult.GetValue(Zone) is { } zone)
            yield return SettingsLayer.Parse(Zone.Name, $"zone = {Hocon.Quote(zone)}");
    }
}
