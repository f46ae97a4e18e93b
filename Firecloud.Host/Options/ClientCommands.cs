using System.CommandLine;
using System.CommandLine.Parsing;
using Firecloud.Client;
using Firecloud.Common.Addresses;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Options;

/// <summary>Provides the shared options and connection setup for the CLI commands that act as cluster clients.</summary>
internal static class ClientCommands
{
    /// <summary>The note for a listing or an export whose keys were read at different instants.</summary>
    public const string NoSnapshotNote =
        "note: The range exceeds the limits of a snapshot, or a node runs an earlier release, so its keys were read at different "
        + "instants. The result can contain a part of a concurrent transaction.";

    public static readonly Option<string[]> NodesOption = new("--node")
    {
        Description =
            "The address (host:port) of a node, as listed in firecloud.members. Can be repeated. Defaults to FIRECLOUD_NODES, to the members in the node's configuration, or to a local cluster.",
        // When the help text is generated, this factory is called without a parent command.
        DefaultValueFactory = result =>
            result.Parent?.Parent is CommandResult command
                ? ConnectionDefaults.For(command).Nodes
                : ConnectionDefaults.LocalNodes,
        Validators = { result => ValidateNodes(result, result.GetValueOrDefault<string[]>()) },
    };

    public static readonly Option<bool> JsonOption = new("--json") { Description = "Print JSON instead of text." };

    public static readonly Option<Duration> TimeoutOption = DurationOption.Create(
        "--timeout",
        "The operation timeout",
        min: TimeSpan.FromMilliseconds(10),
        max: TimeSpan.FromMinutes(10),
        defaultValue: TimeSpan.FromSeconds(5),
        inMilliseconds: true
    );

    /// <summary>Adds the connection options (node addresses, timeout and secret) to a command.</summary>
    public static Command AddConnectionOptions(Command command)
    {
        command.Options.Add(NodesOption);
        command.Options.Add(TimeoutOption);
        SecretOptions.AddTo(command);
        return command;
    }

    /// <summary>Returns the client options for the secret on the command line and the given timeout.</summary>
    public static FirecloudClientOptions CreateOptions(ParseResult parseResult, TimeSpan timeout) =>
        SecretOptions.ApplyTo(parseResult, new FirecloudClientOptions { OperationTimeout = timeout, ConnectTimeout = timeout });

    /// <summary>Connects to the cluster with the connection options from the command line, and runs a command.</summary>
    /// <returns>The exit code of the command, or the exit code for the error that occurred.</returns>
    public static async Task<int> RunAsync(ParseResult parseResult, Func<FirecloudClient, TimeSpan, Task<int>> run)
    {
        try
        {
            var timeout = parseResult.GetValue(TimeoutOption).Value;
            await using var client = await FirecloudClient.ConnectAsync(
                parseResult.GetValue(NodesOption)!,
                CreateOptions(parseResult, timeout),
                CommandCancellation.Token
            );
            return await run(client, timeout);
        }
        catch (BadInputException e)
        {
            return Printer.PrintFailure("refused", e.Message, parseResult.GetValue(JsonOption), ExitCodes.BadInput);
        }
        catch (FirecloudException e)
        {
            return Printer.PrintFailure(e, parseResult.GetValue(JsonOption));
        }
    }

    /// <summary>Runs a command on a range of keys. The client rejects an invalid range before it changes anything.</summary>
    /// <inheritdoc cref="RunAsync" path="/returns"/>
    public static Task<int> RunOnRangeAsync(ParseResult parseResult, Func<FirecloudClient, Task<int>> run) =>
        RunAsync(parseResult, async (client, _) =>
        {
            try
            {
                return await run(client);
            }
            catch (ArgumentException e)
            {
                throw new BadInputException(e.Message);
            }
        });

    /// <summary>
    /// Validates a list of node addresses. Reports a parse error for an empty list and for each entry that is not a valid
    /// host:port address.
    /// </summary>
    public static void ValidateNodes(OptionResult result, string[] nodes)
    {
        if (nodes.Length == 0)
            result.AddError("No node address was specified. Use --node host:port or set FIRECLOUD_NODES.");
        foreach (var node in nodes)
        {
            if (HostPort.ParseOrGetError(node, out _, out _) is { } error)
                result.AddError(error);
        }
    }
}
