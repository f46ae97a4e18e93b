using System.CommandLine;
using System.CommandLine.Parsing;
using Firecloud.Client;
using Firecloud.Host.Jobs;
using Firecloud.Protocol;
using Firecloud.Transport;

namespace Firecloud.Host.Commands;

/// <summary>
/// Defines the client commands, such as <c>get</c>, <c>put</c>, <c>delete</c>, <c>cas</c> and <c>incr</c>, and the options that
/// they share.
/// </summary>
internal static class ClientCommands
{
    private static readonly string[] DefaultNodes = ["127.0.0.1:8808", "127.0.0.1:8809", "127.0.0.1:8810", "127.0.0.1:8811"];

    private static readonly Option<string[]> Nodes = new("--node")
    {
        Description =
            "The address (host:port) of a node, as listed in firecloud.members. Can be repeated. Defaults to FIRECLOUD_NODES, or to 127.0.0.1:8808 through 8811 if that variable is not set.",
        DefaultValueFactory = _ => NodesOfEnvironment(),
        Validators = { result => CheckNodes(result, result.GetValueOrDefault<string[]>()) },
    };

    private static readonly Option<bool> Json = new("--json") { Description = "Print JSON instead of text." };

    private static readonly Option<int> Timeout = new("--timeout")
    {
        Description = "The operation timeout in milliseconds (10 to 600000).",
        DefaultValueFactory = _ => 5000,
        Validators = { CheckTimeout },
    };

    public static IEnumerable<Command> All() =>
        [
            Get(),
            Put(),
            Delete(),
            CompareAndSet(),
            Increment(),
            TimeToLive(),
            ScanCommand.Create(Json),
            WatchCommand.Create(Json),
            LockCommand.Create(),
            LoadCommand.Create(),
            StatusCommand.Create(Nodes, Json, Timeout),
            DoctorCommand.Create(Nodes, Json),
            .. BackupCommands.All(Nodes, Json),
            .. MemberCommands.All(Nodes, Json),
        ];

    private static Command Get()
    {
        var key = KeyAndValue.Key();
        var raw = new Option<bool>("--raw") { Description = "Print only the raw bytes of the value, without a trailing newline." };
        var command = Base("get", "Get the value of a key. Exits with code 1 if the key does not exist.", key);
        command.Options.Add(raw);
        command.SetAction(
            (parsed, stop) =>
                RunAsync(parsed, async (client, time) =>
                    Printer.Entry(
                        await client.GetAsync(KeyAndValue.Of(parsed, key), time, stop),
                        parsed.GetValue(Json),
                        parsed.GetValue(raw)
                    )
                )
        );
        return command;
    }

    private static Command Put()
    {
        var (key, value) = (KeyAndValue.Key(), KeyAndValue.Value());
        var old = new Option<bool>("--old") { Description = "Print the previous value." };
        var command = Base("put", "Set the value of a key.", key, value);
        KeyAndValue.AddValueTo(command, value);
        command.Options.Add(old);
        command.SetAction((parsed, stop) => RunAsync(parsed, async (client, time) =>
                {
                    var (name, next) = (KeyAndValue.Of(parsed, key), (await KeyAndValue.ReadAsync(parsed, value, stop))!.Value);
                    return parsed.GetValue(old)
                        ? Printer.Replaced(
                            await client.PutReturningOldAsync(name, next, timeout: time, cancellationToken: stop),
                            parsed.GetValue(Json)
                        )
                        : Printer.Written(
                            await client.PutAsync(name, next, timeout: time, cancellationToken: stop),
                            parsed.GetValue(Json)
                        );
                }));
        return command;
    }

    private static Command Delete()
    {
        var key = KeyAndValue.Key();
        var old = new Option<bool>("--old") { Description = "Print the previous value. Exits with code 1 if the key did not exist." };
        var command = Base("delete", "Delete a key.", key);
        command.Options.Add(old);
        command.SetAction(
            (parsed, stop) =>
                RunAsync(parsed, async (client, time) =>
                    parsed.GetValue(old)
                        ? Printer.Removed(
                            await client.DeleteReturningOldAsync(KeyAndValue.Of(parsed, key), time, stop),
                            parsed.GetValue(Json)
                        )
                        : Printer.Done(await client.DeleteAsync(KeyAndValue.Of(parsed, key), time, stop), parsed.GetValue(Json))
                )
        );
        return command;
    }

    private static Command CompareAndSet()
    {
        var (key, value) = (KeyAndValue.Key(), KeyAndValue.Value());
        var expected = new Option<string?>("--expected") { Description = "Require the key to have this value." };
        var version = new Option<string?>("--version-is")
        {
            Description = "Require the key to have this version, as printed by 'get --json'. Use 'none' for a key that does not exist.",
        };
        var absent = new Option<bool>("--absent") { Description = "Require that the key does not exist." };
        var delete = new Option<bool>("--delete") { Description = "Delete the key instead of setting a value." };
        var command = Base(
            "cas",
            "Set a key only if it has the expected value or version (compare-and-set). Exits with code 1 if the comparison fails.",
            key,
            value
        );
        foreach (var option in new Option[] { expected, version, absent, delete })
            command.Options.Add(option);
        KeyAndValue.AddValueTo(command, value, delete);
        command.Validators.Add(result =>
        {
            var conditions = new[]
            {
                result.GetValue(expected) is not null,
                result.GetValue(version) is not null,
                result.GetValue(absent),
            };
            if (conditions.Count(c => c) != 1)
                result.AddError("Specify exactly one of --expected VALUE, --version-is VERSION and --absent.");
            if (result.GetValue(version) is { } text && !EntryVersion.TryParse(text, out _))
                result.AddError($"'{text}' is not a valid version. Use the version that 'firecloud get --json' prints.");
        });
        command.SetAction((parsed, stop) => RunAsync(parsed, async (client, time) =>
                {
                    var (name, next) = (KeyAndValue.Of(parsed, key), await KeyAndValue.ReadAsync(parsed, value, stop));
                    var before = parsed.GetValue(expected) is { } text ? StoreValue.FromString(text) : default(StoreValue?);
                    var answer = EntryVersion.TryParse(parsed.GetValue(version), out var number)
                        ? await client.CompareAndSetAsync(name, number, next, timeout: time, cancellationToken: stop)
                        : await client.CompareAndSetAsync(name, before, next, timeout: time, cancellationToken: stop);
                    return Printer.Swap(answer, parsed.GetValue(Json));
                }));
        return command;
    }

    private static Command Increment()
    {
        var key = KeyAndValue.Key();
        var delta = new Argument<long>("DELTA") { Description = "The amount to add. Can be negative.", DefaultValueFactory = _ => 1 };
        var command = Base("incr", "Increment the integer value of a key. A key that does not exist is treated as 0.", key, delta);
        command.SetAction(
            (parsed, stop) =>
                RunAsync(parsed, async (client, time) =>
                    Printer.Number(
                        await client.IncrementAsync(KeyAndValue.Of(parsed, key), parsed.GetValue(delta), time, stop),
                        parsed.GetValue(Json)
                    )
                )
        );
        return command;
    }

    private static Command TimeToLive()
    {
        var key = KeyAndValue.Key();
        var command = Base("ttl", "Print the remaining time to live of a key in seconds, or 'never' if the key does not expire. Exits with code 1 if the key does not exist.", key);
        command.SetAction(
            (parsed, stop) =>
                RunAsync(parsed, async (client, time) =>
                    Printer.TimeLeft(
                        await client.GetAsync(KeyAndValue.Of(parsed, key), time, stop),
                        parsed.GetValue(Json),
                        client.Time
                    )
                )
        );
        return command;
    }

    private static Command Base(string name, string description, Argument<string> key, params Argument[] arguments)
    {
        var command = AddOptionsTo(new Command(name, description));
        foreach (var argument in (Argument[])[key, .. arguments])
            command.Arguments.Add(argument);
        KeyAndValue.AddKeyTo(command, key);
        command.Options.Add(Json);
        return command;
    }

    /// <summary>Adds the connection options (node addresses, timeout and secret) to a command.</summary>
    public static Command AddOptionsTo(Command command)
    {
        command.Options.Add(Nodes);
        command.Options.Add(Timeout);
        SecretOptions.AddTo(command);
        return command;
    }

    /// <summary>Connects to the cluster with the connection options from the command line, and runs a command.</summary>
    /// <returns>The exit code of the command, or the exit code for the error that occurred.</returns>
    public static async Task<int> RunAsync(ParseResult parsed, Func<FirecloudClient, TimeSpan, Task<int>> run)
    {
        try
        {
            var time = TimeSpan.FromMilliseconds(parsed.GetValue(Timeout));
            var options = SecretOptions.For(
                parsed,
                new FirecloudClientOptions { OperationTimeout = time, ConnectTimeout = time }
            );
            await using var client = await FirecloudClient.ConnectAsync(parsed.GetValue(Nodes)!, options, Interruption.Token);
            return await run(client, time);
        }
        catch (BadInputException e)
        {
            return Printer.Failure("refused", e.Message, parsed.GetValue(Json), ExitCodes.BadInput);
        }
        catch (FirecloudException e) when (e.MayHaveHappened)
        {
            return Printer.Failure("unknown", e.Message, parsed.GetValue(Json), ExitCodes.Unknown);
        }
        catch (FirecloudException e)
        {
            return Printer.Failure(e, parsed.GetValue(Json));
        }
    }

    /// <summary>
    /// Adds a parse error if the list of nodes is empty, and for each entry that is not a valid host:port address.
    /// </summary>
    public static void CheckNodes(OptionResult result, string[] nodes)
    {
        if (nodes.Length == 0)
            result.AddError("No node address was specified. Use --node host:port or set FIRECLOUD_NODES.");
        foreach (var node in nodes)
        {
            if (HostPort.WhyNone(node, out _, out _) is { } wrong)
                result.AddError(wrong);
        }
    }

    private static void CheckTimeout(OptionResult result)
    {
        // Skip values that are not integers, because the parser already reports them.
        if (result.Tokens.Count == 0 || !int.TryParse(result.Tokens[0].Value, out var time) || time is >= 10 and <= 600_000)
            return;
        result.AddError($"--timeout {time} is out of range. Specify 10 to 600000 milliseconds.");
    }

    private static string[] NodesOfEnvironment() =>
        (
            Environment.GetEnvironmentVariable($"{Launcher.ScriptPrefix}NODES")
            ?? Environment.GetEnvironmentVariable("FIRECLOUD_NODES")
        )?.Split([' ', ','], StringSplitOptions.RemoveEmptyEntries) ?? DefaultNodes;
}
