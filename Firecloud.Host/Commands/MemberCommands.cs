using System.CommandLine;
using System.Diagnostics;
using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.Host.Doctor;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;

namespace Firecloud.Host.Commands;

/// <summary>member … and master move: who belongs to the cluster, and who breaks ties (protocol.md section 9).</summary>
internal static class MemberCommands
{
    private static readonly TimeSpan RetryInterval = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan CommandTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan ServingTimeout = TimeSpan.FromSeconds(2);

    private static readonly Option<bool> DryRun = new("--dry-run") { Description = "Print the steps, and change nothing." };

    private static readonly Option<bool> Force = new("--force")
    {
        Description = "Also where in between no member could fail without stopping the cluster.",
    };

    private static readonly Option<bool> NoWait = new("--no-wait")
    {
        Description = "Return when it is decided, not when it is done.",
    };

    /// <param name="nodes">Whom to ask; the first that answers is enough.</param>
    /// <param name="json">Print one JSON object.</param>
    public static IEnumerable<Command> All(Option<string[]> nodes, Option<bool> json)
    {
        var old = Address("old", "The member that goes.");
        var comes = Address(
            "new",
            "Where the machine that comes listens. Start it there, with an empty folder, before or after."
        );
        var now = Address("new", "Where it listens from now on. Start it there, with the folder that it has, before or after.");
        var votes = new Option<int>("--votes") { Description = "Its votes.", DefaultValueFactory = _ => 1 };
        votes.Validators.Add(r =>
        {
            if (r.GetValueOrDefault<int>() is < 0 or > 100)
                r.AddError($"{r.GetValueOrDefault<int>()} votes were given; 0 to 100 are allowed.");
        });
        var member = new Command("member", "List the members, or change them while the cluster works.");
        member.Subcommands.Add(
            Create("list", "Print the members, their votes, and the change under way.", [], [], nodes, json, _ => null)
        );
        member.Subcommands.Add(
            Order("replace", "Give a member's place and votes to another machine.", [old, comes], [], r => new MemberRequest(
                MemberOrder.Replace,
                r.GetValue(old)!,
                r.GetValue(comes)!
            ))
        );
        member.Subcommands.Add(
            Order("address", "Tell the cluster that a member is at another address now.", [old, now], [], r => new MemberRequest(
                MemberOrder.Move,
                r.GetValue(old)!,
                r.GetValue(now)!
            ))
        );
        member.Subcommands.Add(
            Order("add", "Add a member.", [comes], [votes], r => new MemberRequest(
                MemberOrder.Add,
                "",
                r.GetValue(comes)!,
                r.GetValue(votes)
            ))
        );
        member.Subcommands.Add(
            Order("remove", "Remove a member; its node stops.", [old], [], r => new MemberRequest(
                MemberOrder.Remove,
                r.GetValue(old)!,
                ""
            ))
        );
        member.Subcommands.Add(
            Order("abort", "Stop a change; what was done of it stays.", [], [], _ => new MemberRequest(MemberOrder.Abort, "", ""))
        );
        yield return member;
        var to = Address("to", "The member that shall break ties.");
        var master = new Command("master", "Choose the member that breaks ties.");
        master.Subcommands.Add(
            Order("move", "Exchange the votes of the master and another member.", [to], [], r => new MemberRequest(
                MemberOrder.MoveMaster,
                r.GetValue(to)!,
                ""
            ))
        );
        yield return master;

        Command Order(
            string name,
            string what,
            Argument[] arguments,
            Option[] options,
            Func<ParseResult, MemberRequest> request
        ) => Create(name, what, arguments, [.. options, DryRun, Force, NoWait, ChangeTracker.Wait], nodes, json, request);
    }

    private static Argument<string> Address(string name, string what)
    {
        var argument = new Argument<string>(name) { Description = $"host:port. {what}" };
        argument.Validators.Add(result =>
        {
            var text = result.GetValueOrDefault<string>();
            if (Transport.HostPort.WhyNone(text, out _, out _) is { } wrong)
                result.AddError($"'{text}': {wrong}");
        });
        return argument;
    }

    private static Command Create(
        string name,
        string what,
        Argument[] arguments,
        Option[] options,
        Option<string[]> nodes,
        Option<bool> json,
        Func<ParseResult, MemberRequest?> request
    )
    {
        var command = new Command(name, what);
        foreach (var argument in arguments)
            command.Arguments.Add(argument);
        foreach (var option in (Option[])[nodes, json, .. options])
            command.Options.Add(option);
        SecretOptions.AddTo(command);
        command.SetAction(
            (parsed, stop) =>
                ChangeTracker.RunAsync(parsed.GetValue(json), () =>
                    RunAsync(parsed, parsed.GetValue(nodes)!, request(parsed), parsed.GetValue(json), stop)
                )
        );
        return command;
    }

    private static async Task<int> RunAsync(
        ParseResult parsed,
        string[] nodes,
        MemberRequest? request,
        bool json,
        CancellationToken stop
    )
    {
        var options = SecretOptions.For(parsed, new FirecloudClientOptions());
        await using var client = await FirecloudClient.ConnectAsync(nodes, options, stop);
        var status = await FindServingAsync(client, nodes, stop);
        if (request is null)
            return List(status, json);
        request = request with { IsDryRun = parsed.GetValue(DryRun), IsForced = parsed.GetValue(Force) };
        var reply = await client.Nodes.OrderAsync(status.Address, request, CommandTimeout, stop);
        // Retry if the node refused the command because it had no quorum. This can happen briefly after a previous membership
        // change, while the members adopt the new epoch.
        for (var clock = Stopwatch.StartNew(); reply.IsRetryable && clock.Elapsed < CommandTimeout; )
        {
            await Task.Delay(RetryInterval, stop);
            status = await FindServingAsync(client, nodes, stop);
            reply = await client.Nodes.OrderAsync(status.Address, request, CommandTimeout, stop);
        }
        if (!reply.Done)
            return Printer.Failure("refused", reply.Message, json, ExitCodes.Refused);
        // A dry run commits no record, so there is nothing to wait for.
        if (reply.Committed is not { } committed || parsed.GetValue(NoWait))
        {
            var steps = new JsonArray([.. reply.Message.Split('\n').Select(s => (JsonNode)s)]);
            return Printer.Answered(json, ExitCodes.Done, reply.Message, ("steps", steps));
        }
        if (!json)
            PrintSteps(reply.Message);
        // The change may remove the nodes that the user specified, so the members of the new configuration are polled too.
        var members = (committed.Goal ?? committed.Configuration).Members.Where(m => m != Member.Nobody).Select(m => $"{m}");
        var final = await ChangeTracker.WaitAsync(
            client,
            [.. members, status.Address],
            seen => seen.Cluster == status.Cluster ? ChangeTracker.OfMembership(request, committed, seen) : default,
            parsed,
            json,
            stop
        );
        return List(final, json);
    }

    private static void PrintSteps(string steps)
    {
        try
        {
            Console.WriteLine(steps);
        }
        catch (IOException)
        {
            // Ignore the error and keep waiting for the membership change, because exit code 6 (output failed) implies that the
            // change completed. The error occurs again, and is reported, when the result is printed.
        }
    }

    // Finds a node that is serving requests. The search is retried until the timeout, because nodes briefly stop serving at every
    // epoch change.
    private static async Task<NodeStatus> FindServingAsync(FirecloudClient client, string[] nodes, CancellationToken stop)
    {
        for (var clock = Stopwatch.StartNew(); ; await Task.Delay(RetryInterval, stop))
        {
            var survey = await ClusterSurvey.RunAsync(client, nodes, ClusterSurvey.Timeout, status => status.Serving, stop);
            if (survey.Statuses.FirstOrDefault(s => s.Serving) is { } serving)
                return serving;
            if (clock.Elapsed < ServingTimeout)
                continue;
            var states = survey.Nodes.Select(n =>
                n.Status is { } status
                    ? $"{n.Node} is not serving requests. {status.Why}".TrimEnd()
                    : $"{n.Node} does not respond."
            );
            throw new FirecloudException($"No member is serving requests; run firecloud doctor. {string.Join(' ', states)}");
        }
    }

    private static int List(NodeStatus status, bool json)
    {
        if (json)
        {
            var members = status.Members.Select(m => new JsonObject
            {
                ["node"] = m.Node,
                ["address"] = m.Address,
                ["votes"] = m.Votes,
                ["master"] = m.Master,
                ["reachable"] = m.Reachable,
                ["voting"] = m.Voting,
            });
            return Printer.Answered(
                json,
                ExitCodes.Done,
                "",
                ("epoch", status.Epoch),
                ("members", new JsonArray([.. members])),
                ("change", status.Change)
            );
        }
        Console.WriteLine($"epoch {status.Epoch}; {status.VotesReachable} of {status.VotesNeeded} votes needed are there");
        foreach (var member in status.Members)
        {
            var votes = Printer.Count(member.Votes, "vote");
            var state =
                !member.Reachable ? $", unreachable from {status.Address}"
                : !member.Voting ? ", does not vote now"
                : "";
            Console.WriteLine($"  {member.Node}  {member.Address}  {votes}{(member.Master ? ", master" : "")}{state}");
        }
        if (status.Change is { } change)
            Console.WriteLine($"under way: {change}");
        return ExitCodes.Done;
    }
}
