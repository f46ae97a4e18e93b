using System.Buffers.Text;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Converts watch resume tokens to and from text.</summary>
internal static class WatchTokens
{
    /// <summary>Formats a resume token as Base64Url text, which contains only letters, digits, hyphens and underscores.</summary>
    public static string Format(WatchToken token)
    {
        var writer = new ByteWriter(Votes.MaxMembers, 1);
        WatchCodec.Write(writer, token);
        return Base64Url.EncodeToString(writer.WrittenSpan);
    }

    /// <summary>Parses a resume token, or returns null if <paramref name="text"/> is null.</summary>
    /// <exception cref="ArgumentException">The text is not a valid resume token.</exception>
    public static WatchToken? Parse(string? text)
    {
        if (text is null)
            return null;
        try
        {
            var reader = new ByteReader(Base64Url.DecodeFromChars(text), Votes.MaxMembers, 1);
            var token = WatchCodec.ReadToken(ref reader);
            if (reader.AtEnd)
                return token;
        }
        catch (Exception e) when (e is FormatException or MalformedBytesException)
        {
            // Fall through to the ArgumentException below.
        }
        throw new ArgumentException(
            $"'{text}' is not a valid watch resume token. Pass a token from a watch event, or omit the token.",
            nameof(text)
        );
    }
}
