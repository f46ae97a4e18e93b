using System.Diagnostics;
using System.Globalization;
using Firecloud.Client;
using Firecloud.Client.Bulk;
using Firecloud.Host.Backup;
using Firecloud.Host.Migration;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Commands.Backups;

/// <summary>Runs <c>import --follow</c>. Each method returns a function that prints the result.</summary>
internal sealed class FollowCommand(
    RedisSession session,
    RedisKeys redis,
    ClusterKeys keys,
    CopiedKeys copied,
    ClusterView cluster,
    TransferPolicy policy,
    bool json,
    CancellationToken stop
)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(50);

    // Text appears less often, because it interrupts the operator's typing.
    private readonly TimeSpan _statusInterval = TimeSpan.FromSeconds(json ? 1 : 5);

    /// <summary>Copies all keys, and then their changes until the switch. Nothing is written after it.</summary>
    public async Task<Func<int>> RunAsync(FirecloudClient client, TransferCommand firstCopy, SwitchRequest request)
    {
        keys.ThrowIfReadOnly();
        using var changes = new RedisChanges(session);
        await using var clusterChanges = new ClusterChanges(client, redis.Prefixes);
        var mirror = new ClusterMirror(client, keys, clusterChanges, copied, stop);
        var follower = new RedisFollower(redis, changes, mirror, each => each.GetError(cluster.Limits, keys), stop);
        try
        {
            await follower.StartAsync(async () => (await firstCopy.RunAsync(redis, keys, cluster.Limits, copied))());
            if (keys.KeptKeys.FirstOrDefault() is { } created)
                throw ForeignWriteException.Collision(new Key(created));
            await clusterChanges.StartAsync(stop);
            await ShowProgressAsync(progress => mirror.LoadAsync(new ProgressStep("index", progress)));
            try
            {
                await FollowAsync(client, follower, request);
            }
            finally
            {
                // Another application may use the name of a key that the follower has deleted.
                copied.Replace(mirror.Keys.Select(key => key.Bytes));
            }
        }
        catch (ForeignWriteException e)
        {
            return () =>
                Printer.PrintFailure(
                    "stopped",
                    $"{e.Message} The write in Firecloud was kept. {GetRestartAdvice(follower)}",
                    json,
                    ExitCodes.Unknown
                );
        }
        catch (Exception e) when (firstCopy.HasStartedWriting && IsExpected(e))
        {
            var reason = e is OperationCanceledException ? "The command was canceled." : e.Message;
            return () => Printer.PrintFailure("unknown", $"{reason} {GetRestartAdvice(follower)}", json, ExitCodes.Unknown);
        }
        const string Text = "Safe to switch: Firecloud has every write of Redis. Start the application with Firecloud.";
        return () =>
            Printer.PrintResult(json, ExitCodes.Success, Text, ("safeToSwitch", true), ("changes", follower.CopiedChanges));
    }

    /// <summary>Lists the differences that the lag of a running follower does not explain.</summary>
    public async Task<Func<int>> VerifyAsync()
    {
        using var transfer = new Transfer(redis, keys, stop) { Copied = copied };
        await ShowProgressAsync(progress => transfer.CompareAsync(cluster.Limits, TimeProvider.System, progress));
        var findings = transfer
            .ReadFindings()
            .Where(each => !policy.IgnoresForeignKeys || each.Reason != Transfer.ForeignReason)
            .ToList();
        var different = findings
            .Where(each => each.Status != KeyStatus.Unsupported)
            .Select(each => new Key(each.Key))
            .ToHashSet();
        var suspected = different.Count;
        await redis.RefreshAsync().WaitAsync(stop);
        var changing = await LagFilter.RemoveLaggingAsync(different, redis, keys, stop);
        foreach (var (status, key, reason) in findings)
        {
            if (status == KeyStatus.Unsupported || different.Contains(new Key(key)))
                Printer.PrintFinding(json, TransferCommand.GetName(status), key, reason);
        }
        var equal = transfer.Count(KeyStatus.Equal) + suspected - different.Count - changing;
        var total = different.Count + (policy.SkipsUnsupported ? 0 : transfer.Count(KeyStatus.Unsupported));
        var text = $"Compared the keys: {equal} equal, {changing} changing\nFound {Printer.FormatCount(total, "difference")}";
        var code = total == 0 ? ExitCodes.Success : ExitCodes.NegativeResult;
        return () => Printer.PrintResult(json, code, text, ("equal", equal), ("changing", changing), ("differences", total));
    }

    private static string GetRestartAdvice(RedisFollower follower)
    {
        var flushed = Printer.FormatCount(follower.PostponedDeletions, "key");
        return "The follower has stopped without a switch. "
            + (follower.PostponedDeletions > 0 ? $"Firecloud still has {flushed} of a flushed or swapped database. " : "")
            + "If the application uses Firecloud already, do not import again. If it still uses Redis, run the command again "
            + "with --overwrite --delete-extra.";
    }

    private static bool IsExpected(Exception e) =>
        e
            is FirecloudException
                or BadInputException
                or OperationCanceledException
                or UnauthorizedAccessException
                or (IOException and not OutputFailedException);

    private async Task FollowAsync(FirecloudClient client, RedisFollower follower, SwitchRequest request)
    {
        var sinceStatus = Stopwatch.StartNew();
        await RunWithStatusAsync(follower.CatchUpAsync());
        PrintStatus(follower, request);
        while (true)
        {
            if (request.TryTake())
            {
                var attempt = TrySwitchAsync(client, follower);
                await RunWithStatusAsync(attempt);
                if (await attempt is not { } refusal)
                    return;
                var text = $"Not safe to switch: {refusal} The follower continues. To try again, {request.Instruction}.";
                Printer.PrintResult(json, 0, text, ("status", "following"), ("safeToSwitch", false), ("message", text));
            }
            await Task.Delay(PollInterval, stop);
            await RunWithStatusAsync(follower.CatchUpAsync());
        }

        async Task RunWithStatusAsync(Task work)
        {
            do
            {
                await work.WaitAsync(PollInterval).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                while (session.LostConnections.TryDequeue(out var loss))
                    PrintStatus(follower, request, loss);
                if (sinceStatus.Elapsed < _statusInterval)
                    continue;
                PrintStatus(follower, request);
                sinceStatus.Restart();
            } while (!work.IsCompleted);
            await work;
        }
    }

    // Returns the reason why the switch is not safe, or null.
    private async Task<string?> TrySwitchAsync(FirecloudClient client, RedisFollower follower)
    {
        if (await follower.FinishAsync() is { } write)
            return $"Redis is still being written, and {write}. Stop all of its writers.";
        await cluster.ThrowIfRecreatedAsync(client, "copy", stop);
        foreach (var (key, reason) in follower.Unsupported)
            Printer.PrintFinding(json, TransferCommand.GetName(KeyStatus.Unsupported), key.Bytes, reason);
        if (follower.Unsupported.Count > 0 && !policy.SkipsUnsupported)
            return $"{Printer.FormatCount(follower.Unsupported.Count, "key")} cannot be copied. Delete or change the listed keys in Redis.";
        await follower.DeleteFlushedKeysAsync();
        return null;
    }

    private void PrintStatus(RedisFollower follower, SwitchRequest request, string? loss = null)
    {
        var state = loss is null ? follower.State : FollowerState.Reconnecting;
        var lagMs = (long)follower.Lag.TotalMilliseconds;
        var unsupported = follower.Unsupported.Count;
        var advice = state switch
        {
            FollowerState.Following => $"To switch, stop the application, and then {request.Instruction}.",
            FollowerState.Comparing => "Changes may have been missed, so all keys are compared.",
            FollowerState.Reconnecting => loss ?? "Redis is unreachable.",
            _ => "A database was flushed or swapped. The follower waits for the next write on Redis, or for the switch.",
        };
        var counts = Printer.FormatCount(follower.CopiedChanges, "change") + " copied";
        if (follower.PostponedDeletions > 0)
            counts += $", {Printer.FormatCount(follower.PostponedDeletions, "flushed key")} to delete at the switch";
        if (unsupported > 0)
            counts += $", {Printer.FormatCount(unsupported, "unsupported key")}";
        Printer.PrintResult(
            json,
            0,
            string.Create(CultureInfo.InvariantCulture, $"{state}: lag {lagMs / 1000.0:F1} s, {counts}. {advice}"),
            ("status", state.ToString().ToLowerInvariant()),
            ("lagMs", lagMs),
            ("changes", follower.CopiedChanges),
            ("postponedDeletions", follower.PostponedDeletions),
            ("unsupported", unsupported),
            ("message", advice)
        );
    }

    private Task ShowProgressAsync(Func<IProgress<BulkProgress>?, Task> run) =>
        TransferCommand.ShowProgressAsync(json, run, stop);
}
