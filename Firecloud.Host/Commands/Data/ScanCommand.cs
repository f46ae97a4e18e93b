using System.CommandLine;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Client.Ranges;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Messages;

namespace Firecloud.Host.Commands.Data;

/// <summary>Defines the <c>scan</c> command, which lists or counts the keys of a prefix or range.</summary>
internal static class ScanCommand
{
    private static readonly Argument<string> Prefix = new("PREFIX")
    {
        Description = "List only the keys that have this prefix.",
        DefaultValueFactory = _ => "",
    };

    private static readonly Option<string?> From = new("--from") { Description = "The inclusive lower bound of the keys." };

    private static readonly Option<string?> To = new("--to") { Description = "The exclusive upper bound of the keys." };

    private static readonly Option<bool> Reverse = new("--reverse") { Description = "List the keys in descending order." };

    private static readonly Option<int?> Limit = new("--limit")
    {
        Description = "The maximum number of keys. If more keys may follow, a cursor is printed on standard error.",
    };

    private static readonly Option<string?> Cursor = new("--cursor")
    {
        Description = "Continue after an earlier scan of the same range and direction, which printed this cursor.",
    };

    private static readonly Option<bool> Count = new("--count") { Description = "Print only the number of keys." };

    private static readonly Option<bool> Values = new("--values")
    {
        Description = "Also print the value of each key, separated from the key by a tab.",
    };

    public static Command Create(Option<bool> json)
    {
        var command = ClientCommands.AddConnectionOptions(
            new Command("scan", "List keys in byte order, one per line. Special characters are printed as backslash escapes.")
        );
        command.Arguments.Add(Prefix);
        foreach (
            var option in new Option[] { From, To, Reverse, Limit, Cursor, Count, Values, KeyValueArguments.DatabaseOption, json }
        )
            command.Options.Add(option);
        command.Validators.Add(result =>
        {
            if (result.GetValue(Count) && result.GetValue(Values))
                result.AddError("--count prints no keys, so it cannot be combined with --values.");
            if (result.GetValue(Prefix) is { Length: > 0 } && (result.GetValue(From) ?? result.GetValue(To)) is not null)
                result.AddError("Specify either PREFIX or the bounds --from and --to.");
            if (result.GetResult(Limit)?.Tokens is [{ Value: var text }] && int.TryParse(text, out var limit) && limit < 1)
                result.AddError($"--limit {limit} is out of range. Specify at least 1.");
        });
        command.SetAction(
            (parseResult, cancellationToken) =>
                ClientCommands.RunOnRangeAsync(parseResult, client =>
                    ScanAsync(client, parseResult, parseResult.GetValue(json), cancellationToken)
                )
        );
        return command;
    }

    private static async Task<int> ScanAsync(FirecloudClient client, ParseResult parseResult, bool json, CancellationToken stop)
    {
        var range = GetRange(parseResult);
        var isCount = parseResult.GetValue(Count);
        var withValues = parseResult.GetValue(Values);
        var count = 0L;
        var remaining = range.Remaining;
        var limit = parseResult.GetValue(Limit);
        var options = new ScanOptions(RangeExtent.Large)
        {
            WithValues = withValues,
            IsCount = isCount,
            AcceptsParts = true,
        };
        var isSnapshot = true;
        var pages = FirecloudScans.ReadPagesAsync(client.Operations, range, limit, options);
        await foreach (var page in pages.Select(each => each.ToNames(range.Database)).WithCancellation(stop))
        {
            count += page.Count;
            isSnapshot &= page.IsSnapshot && (page.Remaining is null || count == limit);
            remaining = page.Remaining;
            foreach (var entry in isCount ? [] : page.Entries)
                Printer.PrintRow(json, null, entry.Key.Bytes, withValues ? ResultConverter.ToEntry(entry.ToResult()) : null);
        }
        if (!isSnapshot)
            await Console.Error.WriteLineAsync(ClientCommands.NoSnapshotNote, CancellationToken.None);
        if (range.FormatCursor(remaining) is { } cursor)
            await Console.Error.WriteLineAsync($"cursor: {cursor}", CancellationToken.None);
        return isCount ? Printer.PrintResult(json, ExitCodes.Success, $"{count}", ("keys", count)) : ExitCodes.Success;
    }

    private static KeyRange GetRange(ParseResult parseResult)
    {
        var range = (parseResult.GetValue(From), parseResult.GetValue(To)) switch
        {
            (null, null) => KeyRange.Prefix(parseResult.GetValue(Prefix)!),
            ({ } start, null) => KeyRange.From(start),
            (var start, { } end) => KeyRange.Between(start ?? "", end),
        };
        return range with
        {
            Database = KeyValueArguments.GetDatabase(parseResult),
            IsReverse = parseResult.GetValue(Reverse),
            After = parseResult.GetValue(Cursor),
        };
    }
}
