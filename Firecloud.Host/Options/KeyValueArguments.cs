using System.CommandLine;
using System.Globalization;
using Firecloud.Client;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Options;

/// <summary>
/// Defines the KEY and VALUE arguments of the client commands, and the options for passing binary keys and values.
/// </summary>
internal static class KeyValueArguments
{
    // This is the highest value that the firecloud.limits.value setting allows.
    private const int MaxValueBytes = 8 << 20;

    private static readonly Option<bool> KeyBase64Option = new("--key-base64")
    {
        Description = "Decode KEY as Base64. Use this option for keys that are not valid UTF-8.",
    };

    private static readonly Option<bool> StdinOption = new("--stdin")
    {
        Description = "Read the value from standard input as raw bytes.",
    };

    public static Option<string?> DatabaseOption { get; } =
        CreateDatabaseOption($"The Redis database (0 to {DatabaseKeys.Count - 1}). Defaults to 0.");

    // The value is text, because options with the same name must have the same type, and that of import can include a prefix.
    public static Option<string?> CreateDatabaseOption(string description) =>
        new Option<string?>("--database") { Description = description, HelpName = "N" }.AcceptOnlyFromAmong([
            .. DatabaseKeys.Numbers.Select(number => $"{number}"),
        ]);

    public static int GetDatabase(ParseResult parseResult) =>
        int.Parse(parseResult.GetValue<string?>(DatabaseOption.Name) ?? "0", CultureInfo.InvariantCulture);

    public static Argument<string> CreateKeyArgument() => new("KEY") { Description = "The key, as UTF-8 text." };

    public static Argument<string?> CreateValueArgument() =>
        new("VALUE") { Description = "The value, as UTF-8 text. Omit it when using --stdin.", Arity = ArgumentArity.ZeroOrOne };

    /// <summary>Adds the <c>--key-base64</c> and <c>--database</c> options to a command.</summary>
    public static void AddKeyOptions(Command command, Argument<string> key)
    {
        command.Options.Add(KeyBase64Option);
        command.Options.Add(DatabaseOption);
        command.Validators.Add(result =>
        {
            if (result.GetValue(KeyBase64Option) && TryDecodeBase64(result.GetValue(key) ?? "") is null)
                result.AddError($"The key '{result.GetValue(key)}' is not valid Base64, which --key-base64 requires.");
        });
    }

    /// <summary>
    /// Adds the <c>--stdin</c> option to a command, and validates that exactly one source for the value is specified.
    /// </summary>
    /// <param name="command">The command to add the option to.</param>
    /// <param name="value">The VALUE argument of the command.</param>
    /// <param name="noValueOption">
    /// An option that replaces the value, such as <c>--delete</c>, or null if a value is required.
    /// </param>
    public static void AddValueOptions(Command command, Argument<string?> value, Option<bool>? noValueOption = null)
    {
        command.Options.Add(StdinOption);
        command.Validators.Add(result =>
        {
            var specified = new[]
            {
                result.GetValue(value) is not null,
                result.GetValue(StdinOption),
                noValueOption is not null && result.GetValue(noValueOption),
            };
            if (specified.Count(g => g) != 1)
                result.AddError(
                    $"Specify exactly one of: VALUE, --stdin{(noValueOption is null ? "" : $", {noValueOption.Name}")}."
                );
        });
    }

    /// <exception cref="FirecloudRefusedException">The key is empty.</exception>
    public static StoreKey GetKey(ParseResult parseResult, Argument<string> key)
    {
        var text = parseResult.GetValue(key)!;
        StoreKey parsed = parseResult.GetValue(KeyBase64Option) ? TryDecodeBase64(text)! : text;
        return parsed.ValidationError is { } error
            ? throw new FirecloudRefusedException(RefusalReason.InvalidRequest, error)
            : StoreKey.FromStored(DatabaseKeys.ToKey(GetDatabase(parseResult), parsed.Bytes));
    }

    /// <summary>
    /// Returns the value from the VALUE argument or from standard input, or null if the command line specifies no value.
    /// </summary>
    /// <exception cref="BadInputException">Standard input cannot be read, or exceeds the maximum value size.</exception>
    public static async Task<StoreValue?> ReadValueAsync(
        ParseResult parseResult,
        Argument<string?> value,
        CancellationToken cancellationToken
    )
    {
        if (!parseResult.GetValue(StdinOption))
            return parseResult.GetValue(value) is { } text ? StoreValue.FromString(text) : default(StoreValue?);
        var bytes = new byte[MaxValueBytes + 1];
        // Reading standard input cannot be cancelled. Read on another thread, so that cancellation can at least end the wait.
        var length = await Task.Run(() => ReadInput(bytes), cancellationToken).WaitAsync(cancellationToken);
        return length <= MaxValueBytes
            ? StoreValue.FromByteArray(bytes[..length])
            : throw new BadInputException(
                $"Standard input exceeds the maximum value size of {MaxValueBytes} bytes. The key was not written."
            );
    }

    private static int ReadInput(byte[] buffer)
    {
        try
        {
            using var input = Console.OpenStandardInput();
            return input.ReadAtLeast(buffer, buffer.Length, throwOnEndOfStream: false);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new BadInputException($"Failed to read standard input: {e.Message}. The key was not written.");
        }
    }

    private static byte[]? TryDecodeBase64(string text)
    {
        var bytes = new byte[text.Length];
        return Convert.TryFromBase64String(text, bytes, out var length) ? bytes[..length] : null;
    }
}

/// <summary>Thrown when the arguments or the input of a command are invalid. The message is shown to the user.</summary>
internal sealed class BadInputException(string message) : Exception(message);
