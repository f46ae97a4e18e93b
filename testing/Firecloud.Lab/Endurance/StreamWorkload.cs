using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Clients;

namespace Firecloud.Lab.Endurance;

/// <summary>The steps of the producers and consumers of a stream with one consumer group.</summary>
/// <param name="key">The key of the stream.</param>
/// <param name="report">Receives the result of each check, which is a violation or null.</param>
internal sealed class StreamWorkload(string key, Action<string?> report)
{
    public const string Group = "workers";

    // The time is short, so that consumers also claim entries that are about to be acknowledged.
    private const string MinIdleMs = "100";

    /// <summary>Runs a Redis command. The reply is null unless the outcome is done.</summary>
    public delegate Task<(Outcome Outcome, RespReply? Reply)> Execute(params string[] command);

    public StreamChecker Checker { get; } = new();

    public async Task CreateGroupAsync(Execute execute)
    {
        if (await execute("XGROUP", "CREATE", key, Group, "0", "MKSTREAM") is not (Outcome.Done, _))
            throw new InvalidOperationException($"The consumer group of {key} could not be created.");
    }

    /// <summary>Adds one entry, and trims the stream to a length that must exceed the backlog of the consumers.</summary>
    public async Task ProduceAsync(Execute execute, int maxLength)
    {
        var before = Checker.Progress;
        var job = Checker.Jobs.BeginPush();
        var (outcome, id) = await execute("XADD", key, "MAXLEN", "~", $"{maxLength}", "*", "job", $"{job}");
        report(Checker.EndAdd(before, job, outcome, id?.Text));
    }

    /// <summary>Processes new entries, the consumer's own pending entries, and the idle entries of other consumers.</summary>
    public async Task ConsumeAsync(Execute execute, string consumer)
    {
        string[] read = ["XREADGROUP", "GROUP", Group, consumer, "COUNT", "200"];
        await ProcessAsync(execute, [.. read, "BLOCK", "1000", "STREAMS", key, ">"]);
        await ProcessAsync(execute, [.. read, "STREAMS", key, "0"]);
        await ProcessAsync(execute, ["XAUTOCLAIM", key, Group, consumer, MinIdleMs, "0"]);
    }

    private async Task ProcessAsync(Execute execute, string[] command)
    {
        var before = Checker.Progress;
        if (await execute(command) is not (_, { Items: [_, ..] } reply))
            return;
        var entries = (command[0] == "XAUTOCLAIM" ? reply : reply.Items[0]).Items[1].Items;
        var ids = new List<string>();
        foreach (var entry in entries)
        {
            var id = entry.Items[0].Text;
            var job = entry.Items[1].Items[1].Number;
            report(Checker.Deliver(before, job, id, isNew: command[^1] == ">"));
            ids.Add(id);
        }
        if (ids.Count > 0 && await execute(["XACK", key, Group, .. ids]) is (Outcome.Done, _))
            ids.ForEach(Checker.Acknowledge);
    }
}
