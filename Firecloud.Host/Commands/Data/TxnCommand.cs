using System.CommandLine;
using System.Text;
using Firecloud.Client;
using Firecloud.Client.Transactions;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands.Data;

/// <summary>Defines the <c>txn</c> command, which executes a transaction from a JSON document.</summary>
internal static class TxnCommand
{
    private const string StandardInput = "-";

    // A transaction can write at most 16 MiB, and JSON escaping expands one byte to at most six.
    private const int MaxInputCharacters = 128 << 20;

    private const string Description = """
        Execute a transaction from JSON. Exits with code 1 if a condition fails, in which case the "else" operations run.
        """;

    private const string FileDescription = """
        The JSON file, or - for standard input. Example:
        {"if":[{"check":"absent","key":"a"}],
         "then":[{"op":"put","key":"a","value":"1"}],
         "else":[{"op":"get","key":"a"}]}
        The checks are exists, absent, version, value and lock. The operations are get, put, delete and increment.
        """;

    public static Command Create(Option<bool> jsonOption)
    {
        var file = new Argument<string>("FILE") { Description = FileDescription, DefaultValueFactory = _ => StandardInput };
        var command = ClientCommands.AddConnectionOptions(new Command("txn", Description));
        command.Arguments.Add(file);
        command.Options.Add(jsonOption);
        command.SetAction(
            async (parseResult, cancellationToken) =>
            {
                var path = parseResult.GetValue(file)!;
                var json = parseResult.GetValue(jsonOption);
                Txn txn;
                try
                {
                    // Reading standard input cannot be cancelled. Read on another thread, so that cancellation can end the wait.
                    txn = await Task.Run(() => Read(path), cancellationToken).WaitAsync(cancellationToken);
                }
                catch (Exception e) when (e is BadInputException or FormatException)
                {
                    return Printer.PrintFailure("refused", e.Message, json, ExitCodes.BadInput);
                }
                return await ClientCommands.RunAsync(parseResult, async (client, _) =>
                    Printer.PrintTxnResult(txn, await client.ExecuteAsync(txn, cancellationToken), json)
                );
            }
        );
        return command;
    }

    private static Txn Read(string path)
    {
        var source = path == StandardInput ? "standard input" : $"'{path}'";
        try
        {
            using var input = path == StandardInput ? Console.OpenStandardInput() : File.OpenRead(path);
            using var reader = new StreamReader(input, new UTF8Encoding(true, throwOnInvalidBytes: true));
            var text = new StringBuilder();
            var buffer = new char[64 << 10];
            while (reader.Read(buffer) is > 0 and var length)
            {
                if (text.Length + length > MaxInputCharacters)
                    throw new BadInputException(
                        $"The transaction in {source} exceeds {MaxInputCharacters} characters. Split it."
                    );
                if (buffer.AsSpan(0, length).Contains('\0'))
                    throw new DecoderFallbackException();
                text.Append(buffer, 0, length);
            }
            return TxnJson.Parse(Encoding.UTF8.GetBytes(text.ToString()));
        }
        catch (DecoderFallbackException)
        {
            throw new BadInputException($"The text in {source} is not valid UTF-8. Save it as UTF-8. Nothing was written.");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new BadInputException($"Failed to read {source}: {e.Message} Nothing was written.");
        }
    }
}
