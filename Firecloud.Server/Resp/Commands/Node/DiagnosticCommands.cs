using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Node;

/// <summary>Implements SLOWLOG, LATENCY and MODULE, which monitoring tools poll. The last two return no entries.</summary>
internal static class DiagnosticCommands
{
    public static readonly CommandSpec[] All =
    [
        SlowLogCommand.Spec,
        Create("LATENCY", "2.8.13", ["LATEST", "HISTOGRAM"], "Returns no entries. The metrics of the node report latencies."),
        Create("MODULE", "4.0.0", ["LIST"], "Returns no entries, because Firecloud has no modules."),
    ];

    private static CommandSpec Create(string name, string since, string[] subcommands, string summary) =>
        new(name, -2, CommandFlags.None)
        {
            Syntax = string.Join(" | ", subcommands),
            Group = "server",
            Since = since,
            Subcommands = subcommands,
            Summary = summary,
            Plan = RespondEmpty,
        };

    private static ResponseWriter RespondEmpty(CommandCall call) =>
        call.Text(1).ToUpperInvariant() switch
        {
            "HELP" => Subcommands.HandleUnmatched(call),
            "HISTOGRAM" => writer => writer.Map(0),
            _ => writer => writer.Array(0),
        };
}
