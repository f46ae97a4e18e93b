using System.CommandLine;
using System.Globalization;
using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.Client.Bulk;
using Firecloud.Client.Ranges;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Commands.Data;

/// <summary>Defines the <c>usage</c> command, which lists the prefixes and keys that take the most space.</summary>
internal static class UsageCommand
{
    private static readonly Argument<string> Prefix = new("PREFIX")
    {
        Description = "Read only the keys that have this prefix, and group them by the next part of their names.",
        DefaultValueFactory = _ => "",
    };

    public static Command Create(Option<bool> json)
    {
        var command = ClientCommands.AddConnectionOptions(
            new Command("usage", "List the prefixes and keys that take the most space. This reads the keys of all databases.")
        );
        command.Arguments.Add(Prefix);
        command.Options.Add(json);
        command.SetAction((parseResult, stop) => ClientCommands.RunOnRangeAsync(parseResult, async client =>
                {
                    var isJson = parseResult.GetValue(json);
                    // The table prints each prefix with an asterisk.
                    var range = KeyRange.Prefix(parseResult.GetValue(Prefix)!.TrimEnd('*'));
                    var usage = await ProgressBar.RunAsync(isJson, bar => MeasureAsync(client, range, bar, stop));
                    if (isJson)
                        return Printer.PrintResult(
                            true,
                            ExitCodes.Success,
                            "",
                            ("prefixes", ToJson(usage.Prefixes)),
                            ("keys", ToJson(usage.Keys))
                        );
                    Printer.PrintTable(["prefix", "database", "bytes", "keys"], usage.Prefixes.Select(FormatRow));
                    Printer.PrintTable(["key", "database", "bytes"], usage.Keys.Select(key => FormatRow(key)[..3]));
                    Console.WriteLine(
                        $"Total: {Printer.FormatCount(usage.TotalKeys, "key")}, {Printer.FormatCount(usage.TotalBytes, "byte")}. "
                            + $"Each table lists at most {SpaceUsage.MaxEntries} rows."
                    );
                    return ExitCodes.Success;
                }));
        return command;
    }

    private static async Task<SpaceUsage> MeasureAsync(
        FirecloudClient client,
        KeyRange range,
        IProgress<BulkProgress>? progress,
        CancellationToken stop
    )
    {
        var usage = new SpaceUsage(range.Bounds.Start.Length);
        var step = new ProgressStep("read", progress);
        foreach (var database in DatabaseKeys.Numbers)
        {
            var pages = FirecloudScans.ReadPagesAsync(
                client.Operations,
                range with
                {
                    Database = database,
                },
                limit: null,
                ScanOptions.Bulk with
                {
                    WithValues = true,
                }
            );
            await foreach (var page in pages.WithCancellation(stop))
            {
                foreach (var entry in page.Entries)
                    usage.Add(entry.Key.Span, TreeRoot.GetDataBytes(entry.ValueKind, entry.Value));
                step.Add(page.Entries.Count, 0);
            }
        }
        step.Complete();
        return usage;
    }

    private static string[] FormatRow(UsageEntry entry) =>
        [entry.Name, $"{entry.Database}", entry.Bytes.ToString("N0", CultureInfo.InvariantCulture), $"{entry.Keys}"];

    private static JsonArray ToJson(IEnumerable<UsageEntry> entries) =>
        [
            .. entries.Select(entry => new JsonObject
            {
                ["name"] = entry.Name,
                ["database"] = entry.Database,
                ["bytes"] = entry.Bytes,
                ["keys"] = entry.Keys,
            }),
        ];
}
