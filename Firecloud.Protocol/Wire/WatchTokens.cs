using System.Buffers.Text;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Converts watch resume tokens to and from text.</summary>
internal static class WatchTokens
{
    // The first byte of a multi-cell token. A single-cell token starts with its log position count, which is always smaller.
    private const byte HasCells = 0x7F;
    private const int MinPartBytes = 10;

    /// <summary>Formats a resume token as Base64Url text, which contains only letters, digits, hyphens and underscores.</summary>
    public static string Format(IReadOnlyList<CellToken> parts)
    {
        var writer = new ByteWriter(Votes.MaxMembers, 1);
        if (parts is [{ Cell: 0, Fingerprint: 0 } only])
            WatchCodec.Write(writer, only.Token);
        else
            WriteParts(writer, parts);
        return Base64Url.EncodeToString(writer.WrittenSpan);
    }

    /// <summary>Parses a resume token into its parts, which are empty if <paramref name="text"/> is null.</summary>
    /// <exception cref="ArgumentException">The text is not a valid resume token.</exception>
    public static CellToken[] Parse(string? text)
    {
        if (text is null)
            return [];
        try
        {
            var bytes = Base64Url.DecodeFromChars(text);
            var reader = new ByteReader(bytes, Votes.MaxMembers, 1);
            var parts = bytes is [HasCells, ..] ? ReadParts(ref reader) : [new CellToken(0, 0, WatchCodec.ReadToken(ref reader))];
            if (reader.AtEnd && parts.DistinctBy(part => part.Cell).Count() == parts.Length)
                return parts;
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

    private static void WriteParts(ByteWriter writer, IReadOnlyList<CellToken> parts)
    {
        writer.WriteByte(HasCells);
        writer.WriteInt32(parts.Count);
        foreach (var part in parts)
        {
            writer.WriteInt32(part.Cell);
            writer.WriteFixed64(part.Fingerprint);
            WatchCodec.Write(writer, part.Token);
        }
    }

    private static CellToken[] ReadParts(ref ByteReader reader)
    {
        reader.ReadByte();
        var parts = new CellToken[reader.ReadCount(MinPartBytes)];
        for (var i = 0; i < parts.Length; i++)
            parts[i] = new CellToken(reader.ReadInt32(), reader.ReadFixed64(), WatchCodec.ReadToken(ref reader));
        return parts;
    }
}
