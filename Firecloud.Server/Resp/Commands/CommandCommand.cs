using System.Text;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands;

/// <summary>Implements the Redis COMMAND command, which describes the supported commands to clients.</summary>
internal static class CommandCommand
{
    private static readonly string[] SubcommandNames = ["COUNT", "DOCS", "GETKEYS", "INFO", "LIST"];

    public static readonly CommandSpec[] All =
    [
        new("COMMAND", -1, CommandFlags.None)
        {
            Syntax = "[COUNT | DOCS [name …] | INFO [name …] | LIST [FILTERBY PATTERN pattern] | GETKEYS command …]",
            Group = "server",
            Since = "2.8.13",
            Subcommands = SubcommandNames,
            Summary = "Returns information about the supported commands.",
            Differences =
                "DOCS does not describe individual arguments. The MODULE and ACLCAT filters of LIST always return an empty result.",
            Plan = Run,
        },
    ];

    private static ResponseWriter Run(CommandCall call)
    {
        if (call.Count == 1)
            return writer => WriteInfo(writer, CommandTable.Supported);
        var names = call.Arguments[2..];
        var maxNames = call.Server.Settings.MaxPipeline;
        // Limit the number of command names per call, because a small request could otherwise produce a very large response.
        if (names.Length > maxNames)
            return Fail($"ERR COMMAND accepts at most {maxNames} command names per call (firecloud.advanced.resp.max-pipeline).");
        switch (Encoding.UTF8.GetString(call[1]).ToUpperInvariant())
        {
            case "COUNT" when call.Count == 2:
                return writer => writer.Integer(CommandTable.Supported.Count);
            case "INFO" when call.Count == 2:
                return writer => WriteInfo(writer, CommandTable.Supported);
            case "INFO":
                return writer => WriteInfo(writer, names.Select(FindSupported).ToList());
            case "DOCS":
                return writer =>
                    WriteDocs(
                        writer,
                        names.Length == 0 ? CommandTable.Supported : [.. names.Select(FindSupported).OfType<CommandSpec>()]
                    );
            case "LIST":
                return List(call);
            case "GETKEYS" when call.Count > 3:
                return GetKeys(names);
            default:
                return Subcommands.HandleUnmatched(call);
        }
    }

    private static CommandSpec? FindSupported(byte[] name) =>
        CommandTable.Find(name) is { } spec && spec.Group != CommandSpec.UnsupportedGroup ? spec : null;

    private static ResponseWriter List(CommandCall call)
    {
        var commands = CommandTable.Supported.AsEnumerable();
        if (call.Count > 2)
        {
            if (call.Count != 5 || !call.Is(2, "FILTERBY"))
                return Fail(RespErrors.Syntax);
            if (Glob.Validate(call[4]) is { } invalid)
                return Fail(invalid);
            if (call.Is(3, "PATTERN"))
                commands = commands.Where(s => Glob.Matches(call[4], Encoding.UTF8.GetBytes(s.Name), ignoreCase: true));
            else if (call.Is(3, "MODULE") || call.Is(3, "ACLCAT"))
                commands = [];
            else
                return Fail(RespErrors.Syntax);
        }
        var names = commands.Select(s => s.LowerName).ToList();
        return writer =>
        {
            writer.Set(names.Count);
            foreach (var name in names)
                writer.Bulk(name);
        };
    }

    private static ResponseWriter GetKeys(byte[][] command)
    {
        if (FindSupported(command[0]) is not { } spec)
            return Fail("ERR Invalid command specified");
        if (!spec.AcceptsArgumentCount(command.Length))
            return Fail("ERR Invalid number of arguments specified for command");
        var keys = spec.Keys.GetKeys(command).ToList();
        if (keys.Count == 0 && !spec.RunsScript)
            return Fail("ERR The command has no key arguments");
        return writer =>
        {
            writer.Array(keys.Count);
            foreach (var key in keys)
                writer.Bulk(key.AsSpan());
        };
    }

    // Writes ten elements per command: name, arity, flags, first key, last key, step, categories, tips, key specifications and
    // subcommands.
    private static void WriteInfo(RespWriter writer, IReadOnlyList<CommandSpec?> specs)
    {
        writer.Array(specs.Count);
        foreach (var spec in specs)
        {
            if (spec is null)
            {
                writer.Null();
                continue;
            }
            var flags = spec.FlagNames().ToList();
            writer.Array(10);
            writer.Bulk(spec.LowerName);
            writer.Integer(spec.Arity);
            writer.Set(flags.Count);
            foreach (var flag in flags)
                writer.Simple(flag);
            var keys = spec.ShardChannels ?? spec.Keys;
            writer.Integer(keys.First);
            writer.Integer(keys.Last);
            writer.Integer(keys.Step);
            writer.Set(1);
            writer.Simple("@" + (spec.Group == "generic" ? "keyspace" : spec.Group.Replace("-", "", StringComparison.Ordinal)));
            for (var i = 0; i < 3; i++)
                writer.Array(0);
        }
    }

    private static void WriteDocs(RespWriter writer, IReadOnlyList<CommandSpec> specs)
    {
        writer.Map(specs.Count);
        foreach (var spec in specs)
        {
            writer.Bulk(spec.LowerName);
            writer.Map(3);
            writer.Bulk("summary");
            writer.Bulk(spec.Summary);
            writer.Bulk("since");
            writer.Bulk(spec.Since);
            writer.Bulk("group");
            writer.Bulk(spec.Group);
        }
    }
}
