using System.CommandLine;
using Firecloud.Client;

namespace Firecloud.Host.Commands;

/// <summary>KEY and VALUE on the command line, and the ways for bytes that are no text.</summary>
internal static class KeyAndValue
{
    private const int LongestValue = 8 << 20; // the highest that firecloud.limits.value can be

    private static readonly Option<bool> IsBase64 = new("--key-base64")
    {
        Description = "KEY is base64: for keys that are not UTF-8 text.",
    };

    private static readonly Option<bool> FromInput = new("--stdin")
    {
        Description = "Take the value from the standard input, all its bytes as they are.",
    };

    public static Argument<string> Key() => new("KEY") { Description = "The key, as UTF-8." };

    public static Argument<string?> Value() =>
        new("VALUE") { Description = "The value, as UTF-8; or --stdin.", Arity = ArgumentArity.ZeroOrOne };

    /// <summary>Adds the options that go with a key.</summary>
    public static void AddKeyTo(Command command, Argument<string> key)
    {
        command.Options.Add(IsBase64);
        command.Validators.Add(result =>
        {
            if (result.GetValue(IsBase64) && TryDecode(result.GetValue(key) ?? "") is null)
                result.AddError($"--key-base64: '{result.GetValue(key)}' is not base64.");
        });
    }

    /// <summary>Adds the options that go with a value.</summary>
    /// <param name="command">Where.</param>
    /// <param name="value">Its argument.</param>
    /// <param name="instead">An option that stands for no value; null where one must be given.</param>
    public static void AddValueTo(Command command, Argument<string?> value, Option<bool>? instead = null)
    {
        command.Options.Add(FromInput);
        command.Validators.Add(result =>
        {
            var given = new[]
            {
                result.GetValue(value) is not null,
                result.GetValue(FromInput),
                instead is not null && result.GetValue(instead),
            };
            if (given.Count(g => g) != 1)
                result.AddError($"Give one of VALUE, --stdin{(instead is null ? "" : $", {instead.Name}")}.");
        });
    }

    public static StoreKey Of(ParseResult parsed, Argument<string> key)
    {
        var text = parsed.GetValue(key)!;
        return parsed.GetValue(IsBase64) ? TryDecode(text)! : text;
    }

    /// <summary>The value; null where an option stands for none.</summary>
    /// <exception cref="BadInputException">The input is longer than any value may be.</exception>
    public static async Task<StoreValue?> ReadAsync(ParseResult parsed, Argument<string?> value, CancellationToken stop)
    {
        if (!parsed.GetValue(FromInput))
            return parsed.GetValue(value) is { } text ? StoreValue.FromString(text) : default(StoreValue?);
        var bytes = new byte[LongestValue + 1];
        // The read cannot be cancelled, so it runs on another thread and only the wait for it is cancelled.
        var length = await Task.Run(() => ReadInput(bytes), stop).WaitAsync(stop);
        return length <= LongestValue
            ? StoreValue.FromByteArray(bytes[..length])
            : throw new BadInputException(
                $"The standard input has more than {LongestValue} bytes; no value is longer. Nothing was written."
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
            throw new BadInputException($"The standard input cannot be read: {e.Message}. Nothing was written.");
        }
    }

    private static byte[]? TryDecode(string text)
    {
        var bytes = new byte[text.Length];
        return Convert.TryFromBase64String(text, bytes, out var length) ? bytes[..length] : null;
    }
}

/// <summary>What the command was given can't be used; the message says why.</summary>
internal sealed class BadInputException(string message) : Exception(message);
