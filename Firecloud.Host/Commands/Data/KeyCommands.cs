using System.CommandLine;
using Firecloud.Client;
using Firecloud.Client.Keys;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands.Data;

/// <summary>Defines the commands on a single key, such as <c>get</c>, <c>put</c> and <c>cas</c>.</summary>
internal static class KeyCommands
{
    private static readonly Option<Duration> TimeToLiveOption = DurationOption.Create(
        "--ttl",
        "Without this option, put removes an expiration and cas keeps it. With it, the key expires after this time",
        min: TimeSpan.FromMilliseconds(1),
        max: TimeSpan.FromSeconds(1_000_000_000),
        defaultValue: null
    );

    private delegate Task<int> KeyAction(
        ParseResult parseResult,
        FirecloudClient client,
        StoreKey key,
        bool json,
        CancellationToken stop
    );

    public static Command CreateGet()
    {
        var key = KeyValueArguments.CreateKeyArgument();
        var raw = new Option<bool>("--raw")
        {
            Description = "Print only the raw bytes of the value, without a trailing newline.",
        };
        var command = CreateKeyCommand("get", "Get the value of a key. Exits with code 1 if the key does not exist.", key);
        command.Options.Add(raw);
        return WithAction(command, key, async (parseResult, client, name, json, stop) =>
            await Printer.PrintValueAsync(
                await CollectionReader.OpenAsync(client.Operations, name, stop),
                json,
                parseResult.GetValue(raw)
            )
        );
    }

    public static Command CreatePut()
    {
        var key = KeyValueArguments.CreateKeyArgument();
        var value = KeyValueArguments.CreateValueArgument();
        var printPrevious = new Option<bool>("--old") { Description = "Print the previous value." };
        var command = CreateKeyCommand("put", "Set the value of a key.", key, value);
        KeyValueArguments.AddValueOptions(command, value);
        command.Options.Add(TimeToLiveOption);
        command.Options.Add(printPrevious);
        return WithAction(command, key, async (parseResult, client, name, json, stop) =>
        {
            var newValue = (await KeyValueArguments.ReadValueAsync(parseResult, value, stop))!.Value;
            var expiry = GetExpiry(parseResult);
            return parseResult.GetValue(printPrevious)
                ? Printer.PrintPutResult(await client.GetAndPutAsync(name, newValue, expiry, stop), json)
                : Printer.PrintVersion(await client.PutAsync(name, newValue, expiry, stop), json);
        });
    }

    public static Command CreateDelete()
    {
        var key = KeyValueArguments.CreateKeyArgument();
        var printPrevious = new Option<bool>("--old")
        {
            Description = "Print the previous value. Exits with code 1 if the key did not exist.",
        };
        var command = CreateKeyCommand("delete", "Delete a key.", key);
        command.Options.Add(printPrevious);
        return WithAction(command, key, async (parseResult, client, name, json, stop) =>
        {
            if (parseResult.GetValue(printPrevious))
                return Printer.PrintDeleteResult(await client.GetAndDeleteAsync(name, stop), json);
            await client.DeleteAsync(name, stop);
            return Printer.PrintDone(json);
        });
    }

    public static Command CreateCompareAndSet()
    {
        var key = KeyValueArguments.CreateKeyArgument();
        var value = KeyValueArguments.CreateValueArgument();
        var expected = new Option<string?>("--expected") { Description = "Require the key to have this value." };
        var version = new Option<string?>("--version-is")
        {
            Description =
                "Require the key to have this version, as printed by 'get --json'. Use 'none' for a key that does not exist.",
        };
        var absent = new Option<bool>("--absent") { Description = "Require that the key does not exist." };
        var delete = new Option<bool>("--delete") { Description = "Delete the key instead of setting a value." };
        var command = CreateKeyCommand(
            "cas",
            "Set a key only if it has the expected value or version (compare-and-set). Exits with code 1 if the comparison fails.",
            key,
            value
        );
        foreach (var option in new Option[] { expected, version, absent, delete, TimeToLiveOption })
            command.Options.Add(option);
        KeyValueArguments.AddValueOptions(command, value, delete);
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
            if (result.GetValue(delete) && result.GetResult(TimeToLiveOption) is not null)
                result.AddError("--delete stores no value, so it cannot be combined with --ttl.");
            if (result.GetValue(version) is { } text && !EntryVersion.TryParse(text, out _))
                result.AddError($"'{text}' is not a valid version. Use the version that 'firecloud get --json' prints.");
        });
        return WithAction(command, key, async (parseResult, client, name, json, stop) =>
        {
            var newValue = await KeyValueArguments.ReadValueAsync(parseResult, value, stop);
            var expectedVersion = EntryVersion.Parse(parseResult.GetValue(version) ?? $"{EntryVersion.None}");
            var expiry = GetExpiry(parseResult);
            var swapResult = await (
                (parseResult.GetValue(expected), newValue) switch
                {
                    ({ } text, { } set) => client.CompareAndSetAsync(name, text, set, expiry, stop),
                    ({ } text, null) => client.CompareAndDeleteAsync(name, text, stop),
                    (null, { } set) => client.CompareAndSetAsync(name, expectedVersion, set, expiry, stop),
                    (null, null) => client.CompareAndDeleteAsync(name, expectedVersion, stop),
                }
            );
            return Printer.PrintCompareAndSetResult(swapResult, json);
        });
    }

    public static Command CreateIncrement()
    {
        var key = KeyValueArguments.CreateKeyArgument();
        var delta = new Argument<long>("DELTA")
        {
            Description = "The amount to add. Can be negative.",
            DefaultValueFactory = _ => 1,
        };
        var command = CreateKeyCommand(
            "incr",
            "Increment the integer value of a key. A key that does not exist is treated as 0.",
            key,
            delta
        );
        return WithAction(command, key, async (parseResult, client, name, json, stop) =>
            Printer.PrintNumber(await client.IncrementAsync(name, parseResult.GetValue(delta), cancellationToken: stop), json)
        );
    }

    public static Command CreateTimeToLive()
    {
        var key = KeyValueArguments.CreateKeyArgument();
        var command = CreateKeyCommand(
            "ttl",
            "Print the remaining time to live of a key in seconds, or 'never' if the key does not expire. Exits with code 1 if the key does not exist.",
            key
        );
        return WithAction(command, key, async (_, client, name, json, stop) =>
            Printer.PrintTimeToLive(await client.GetAsync(name, stop), json, client.Time)
        );
    }

    private static Command CreateKeyCommand(string name, string description, Argument<string> key, params Argument[] arguments)
    {
        var command = ClientCommands.AddConnectionOptions(new Command(name, description));
        foreach (var argument in (Argument[])[key, .. arguments])
            command.Arguments.Add(argument);
        KeyValueArguments.AddKeyOptions(command, key);
        command.Options.Add(ClientCommands.JsonOption);
        return command;
    }

    private static Command WithAction(Command command, Argument<string> key, KeyAction run)
    {
        command.SetAction(
            (r, stop) =>
                ClientCommands.RunAsync(r, (client, _) =>
                    run(r, client, KeyValueArguments.GetKey(r, key), r.GetValue(ClientCommands.JsonOption), stop)
                )
        );
        return command;
    }

    private static Expiry GetExpiry(ParseResult parseResult) =>
        parseResult.GetResult(TimeToLiveOption) is null ? default : Expiry.After(parseResult.GetValue(TimeToLiveOption).Value);
}
