using System.CommandLine;
using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Host.Doctor;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Spectre.Console;

namespace Firecloud.Host.Commands.Cluster;

/// <summary>The state of an accepted membership change or forced recovery, according to the status of one node.</summary>
internal enum ChangeState
{
    /// <summary>The change is in progress, or the reporting node has not learned of the change yet.</summary>
    Pending,

    /// <summary>The change completed successfully.</summary>
    Completed,

    /// <summary>The change was aborted, was superseded or failed before it completed.</summary>
    Abandoned,
}

/// <summary>The state of a membership change or forced recovery, with a human-readable description.</summary>
/// <param name="State">Whether the change is pending, complete or abandoned.</param>
/// <param name="Detail">
/// The human-readable description, or null if the node's status contains no information about the change.
/// </param>
internal readonly record struct ChangeProgress(ChangeState State, string? Detail = null);

/// <summary>
/// Waits for a change of the cluster or a forced recovery to complete. If the wait fails, the outcome is reported as unknown,
/// because the operation may still complete.
/// </summary>
internal static class ChangeTracker
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan NoReportTimeout = TimeSpan.FromSeconds(30);

    public static Option<Duration> WaitOption { get; } =
        DurationOption.Create(
            "--wait",
            "The time to wait for the change to complete before exiting with code 4",
            min: TimeSpan.FromSeconds(1),
            max: TimeSpan.FromDays(7),
            defaultValue: TimeSpan.FromDays(1)
        );

    /// <summary>
    /// Gets a value indicating whether the output goes to a terminal, on which the progress is updated in place.
    /// </summary>
    public static bool IsInteractive => !Console.IsErrorRedirected && !Console.IsOutputRedirected;

    /// <summary>Determines the progress of a membership change by comparing a node's status with the target membership.</summary>
    /// <param name="request">The membership command that started the change.</param>
    /// <param name="committed">The membership record that the command committed.</param>
    /// <param name="status">The status of any member.</param>
    public static ChangeProgress GetMembershipProgress(MemberRequest request, ConfigurationRecord committed, NodeStatus status)
    {
        if (committed.IsNewerThan(status.Epoch, status.Revision))
            return new ChangeProgress(ChangeState.Pending);
        var goal = MemberChange.FormatMembers(committed.Goal ?? committed.Configuration);
        var actual = string.Join(", ", status.Members.Select(m => $"{m.Address}={m.Votes}"));
        // Skip the comparisons below for an abort command, because it has no target membership. If the status shows a target
        // membership after an abort, another operator has started a new change.
        var isAbort = request.Command == MembershipCommand.Abort;
        if (!isAbort && status.Goal == goal)
            return new ChangeProgress(ChangeState.Pending, status.Change);
        if (!isAbort && actual != goal)
        {
            return new ChangeProgress(
                ChangeState.Abandoned,
                $"The membership change was aborted or superseded. The target membership was {goal}, but the current membership is {actual}."
            );
        }
        if (status is { Goal: null, Change: not null })
            return new ChangeProgress(ChangeState.Pending, status.Change);
        var joining = status.Members.FirstOrDefault(m => m.Address.Equals(request.Address, StringComparison.OrdinalIgnoreCase));
        return joining is null or { Reachable: true, Voting: true }
            ? new ChangeProgress(ChangeState.Completed)
            : new ChangeProgress(ChangeState.Pending, $"waiting for {joining.Address} to start and catch up");
    }

    /// <summary>Checks whether the forced recovery of a node is complete.</summary>
    /// <param name="node">The address of the recovering node.</param>
    /// <param name="status">The status of any member.</param>
    public static ChangeProgress GetRecoveryProgress(string node, NodeStatus status) =>
        !status.Address.Equals(node, StringComparison.OrdinalIgnoreCase) ? new ChangeProgress(ChangeState.Pending)
        : status.State == "voting" ? new ChangeProgress(ChangeState.Completed)
        : status.State == "failed" ? new ChangeProgress(ChangeState.Abandoned, $"The recovery failed. {status.NotVotingReason}")
        : new ChangeProgress(ChangeState.Pending, status.NotVotingReason);

    /// <summary>Polls all members until the status of one member shows that the change is complete.</summary>
    /// <returns>The first status that shows the completed change.</returns>
    /// <exception cref="FirecloudException">
    /// The change was abandoned, or the wait ended before the change completed. The outcome is unknown.
    /// </exception>
    public static Task<NodeStatus> WaitAsync(
        FirecloudClient client,
        IReadOnlyList<string> nodes,
        Func<NodeStatus, ChangeProgress> evaluate,
        ParseResult parseResult,
        bool json,
        CancellationToken cancellationToken
    )
    {
        string[] transfers = [];
        return WaitAsync(PollAsync, PollInterval, parseResult, json, cancellationToken);

        async Task<NodeStatus?> PollAsync(Action<string> report, CancellationToken stop)
        {
            var survey = await ClusterSurvey.RunAsync(
                client,
                nodes,
                ClusterSurvey.DefaultTimeout,
                IsFinal,
                includesOtherCells: false,
                stop
            );
            foreach (var status in survey.Statuses)
            {
                var (state, detail) = evaluate(status);
                if (state == ChangeState.Completed)
                    return status;
                if (state == ChangeState.Abandoned)
                    throw new FirecloudOutcomeUnknownException(detail!);
            }
            transfers = [.. survey.Statuses.SelectMany(status => status.DescribeTransfers())];
            return null;

            // Reports the progress of one member, and returns true if the change has ended. Each status is handled as soon as it
            // arrives, so that an unresponsive member does not delay the result.
            bool IsFinal(NodeStatus status)
            {
                var (state, detail) = evaluate(status);
                if (detail is not null)
                    report(transfers.Length == 0 ? detail : $"{detail.TrimEnd('.')}. {string.Join(' ', transfers)}");
                return state != ChangeState.Pending;
            }
        }
    }

    /// <summary>Repeats a poll until it returns a result, and shows the progress on a terminal.</summary>
    /// <param name="poll">
    /// A function that passes the progress to its callback, and returns null while the change is pending.
    /// </param>
    /// <param name="interval">The pause between two polls.</param>
    /// <param name="parseResult">The command line, which contains <see cref="WaitOption"/>.</param>
    /// <param name="json">True if the output is JSON, which shows no progress.</param>
    /// <param name="cancellationToken">A token that ends the wait.</param>
    /// <exception cref="FirecloudException">The wait ended before the change completed. The outcome is unknown.</exception>
    public static async Task<T> WaitAsync<T>(
        Func<Action<string>, CancellationToken, Task<T?>> poll,
        TimeSpan interval,
        ParseResult parseResult,
        bool json,
        CancellationToken cancellationToken
    )
        where T : class
    {
        if (json || !IsInteractive)
            return await RepeatAsync(_ => { });
        var console = AnsiConsole.Create(new AnsiConsoleSettings { Out = new AnsiConsoleOutput(Console.Error) });
        return await console.Status().StartAsync("…", context => RepeatAsync(text => context.Status(Markup.Escape(text))));

        async Task<T> RepeatAsync(Action<string> showProgress)
        {
            using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
            deadline.CancelAfter(parseResult.GetValue(WaitOption).Value);
            var sinceLastReport = Stopwatch.StartNew();
            var lastState = "accepted";
            try
            {
                while (sinceLastReport.Elapsed < NoReportTimeout)
                {
                    if (await poll(Report, deadline.Token) is { } result)
                        return result;
                    await Task.Delay(interval, deadline.Token);
                }
            }
            catch (OperationCanceledException)
            {
                throw CreateIncompleteException(
                    cancellationToken.IsCancellationRequested ? "The command was interrupted" : "The --wait timeout expired",
                    lastState
                );
            }
            throw CreateIncompleteException(
                $"No member reported the state of the change for {NoReportTimeout.TotalSeconds:0} s",
                lastState
            );

            void Report(string detail)
            {
                sinceLastReport.Restart();
                lastState = detail;
                showProgress(detail);
            }
        }
    }

    /// <summary>Prints a line about a change that is still in progress.</summary>
    public static void PrintProgress(TextWriter writer, string text)
    {
        try
        {
            writer.WriteLine(text);
        }
        catch (IOException)
        {
            // Ignore the failure to print progress, and keep waiting for the change. The exit code for an output failure would
            // wrongly imply that the change has completed. The failure is reported with the final result instead.
        }
    }

    /// <summary>Runs a command and maps its failure to an exit code.</summary>
    public static async Task<int> RunAsync(bool json, Func<Task<int>> command)
    {
        try
        {
            return await command();
        }
        catch (FirecloudException e)
        {
            return Printer.PrintFailure(e, json);
        }
        catch (OperationCanceledException)
        {
            // Nothing has been sent yet, so it is safe to report that nothing changed. Cancellation after the request was sent
            // throws FirecloudException instead.
            return Printer.PrintFailure("refused", "The command was interrupted. Nothing was changed.", json, ExitCodes.Refused);
        }
    }

    private static FirecloudOutcomeUnknownException CreateIncompleteException(string reason, string lastState) =>
        new($"{reason} (last state: {lastState.TrimEnd('.')}). The change may still complete. Run 'firecloud status' to check.");
}
