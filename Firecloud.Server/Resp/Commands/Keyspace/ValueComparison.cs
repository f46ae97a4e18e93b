using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Keyspace;

/// <summary>A parsed IFEQ, IFNE, IFDEQ or IFDNE option of the SET or DELEX command.</summary>
/// <param name="Condition">The condition that the key's current value must satisfy.</param>
/// <param name="Expected">The value, or the 8-byte digest, to compare against.</param>
internal readonly record struct ValueComparison(UpdateCondition Condition, byte[] Expected)
{
    private const int DigestDigits = 2 * Update.DigestBytes;

    /// <summary>Parses a comparison option and its argument.</summary>
    /// <param name="call">The command that contains the option.</param>
    /// <param name="index">The index of the option name among the arguments.</param>
    /// <param name="comparison">Receives the parsed comparison.</param>
    /// <param name="error">Receives the error for the client if the option is invalid.</param>
    /// <returns>True if the option and its argument are valid.</returns>
    public static bool TryParse(CommandCall call, int index, out ValueComparison comparison, out string error)
    {
        comparison = default;
        error = RespErrors.Syntax;
        if (ParseCondition(call[index]) is not { } condition || index + 1 >= call.Count)
            return false;
        var expected = call[index + 1];
        if (condition is UpdateCondition.DigestEquals or UpdateCondition.DigestDiffers)
        {
            error = $"ERR must be exactly {DigestDigits} hexadecimal characters";
            var digest = new byte[Update.DigestBytes];
            if (expected.Length != DigestDigits || !TryParseHex(expected, digest))
                return false;
            expected = digest;
        }
        comparison = new ValueComparison(condition, expected);
        error = "";
        return true;
    }

    /// <summary>Returns the condition for the option IFEQ, IFNE, IFDEQ or IFDNE, or null for any other option.</summary>
    public static UpdateCondition? ParseCondition(ReadOnlySpan<byte> option) =>
        CommandCall.Is(option, "IFEQ") ? UpdateCondition.ValueEquals
        : CommandCall.Is(option, "IFNE") ? UpdateCondition.ValueDiffers
        : CommandCall.Is(option, "IFDEQ") ? UpdateCondition.DigestEquals
        : CommandCall.Is(option, "IFDNE") ? UpdateCondition.DigestDiffers
        : null;

    /// <summary>Returns a copy of the update that is applied only if this comparison holds.</summary>
    public Operation ApplyTo(Operation update) =>
        update with
        {
            Update = update.Update! with { If = Condition },
            Expected = Expected,
        };

    private static bool TryParseHex(byte[] text, byte[] bytes) =>
        Convert.FromHexString(System.Text.Encoding.Latin1.GetString(text), bytes, out _, out _)
        == System.Buffers.OperationStatus.Done;
}
