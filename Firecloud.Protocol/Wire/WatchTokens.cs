using System.Buffers.Text;
using System.IO.Hashing;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Converts watch resume tokens to and from text.</summary>
internal static class WatchTokens
{
    // The first byte of a token that consists of parts. Other tokens start with their log position count, which is smaller.
    private const byte HasParts = 0x7F;
    private const int MinPartBytes = 10;

    // The cell number of the part that identifies the watched keys. It is a part instead of a new field, so that an older node or
    // client reports a gap for the unknown cell instead of refusing the token.
    private const int WatchedKeysPart = int.MaxValue;

    /// <summary>Formats a resume token as Base64Url text, which contains only letters, digits, hyphens and underscores.</summary>
    /// <param name="watch">The watch that may resume from the token.</param>
    /// <param name="parts">The position in each cell. A token without parts resumes with a gap.</param>
    public static string Format(WatchRequest watch, IReadOnlyList<CellToken> parts)
    {
        var writer = new ByteWriter(Votes.MaxMembers, 1);
        writer.WriteByte(HasParts);
        writer.WriteInt32(parts.Count + 1);
        foreach (var part in parts.Append(new CellToken(WatchedKeysPart, HashWatchedKeys(watch), new WatchToken([]))))
        {
            writer.WriteInt32(part.Cell);
            writer.WriteFixed64(part.Fingerprint);
            WatchCodec.Write(writer, part.Token);
        }
        return Base64Url.EncodeToString(writer.WrittenSpan);
    }

    /// <summary>
    /// Returns the positions from which a watch resumes. There are none if <paramref name="text"/> is null, or if the token does
    /// not identify its keys and may therefore belong to another watch.
    /// </summary>
    /// <exception cref="ArgumentException">The text is not a valid resume token, or belongs to other keys.</exception>
    public static CellToken[] Parse(WatchRequest watch, string? text)
    {
        if (text is null || Decode(text) is not [.. var parts, { Cell: WatchedKeysPart } watchedKeys])
            return [];
        return watchedKeys.Fingerprint == HashWatchedKeys(watch)
            ? parts
            : throw new ArgumentException(
                $"The resume token '{text}' belongs to a watch of another key or prefix. Pass a token from this watch, or omit the token.",
                nameof(text)
            );
    }

    private static ulong HashWatchedKeys(WatchRequest watch) => XxHash3.HashToUInt64(watch.Prefix, watch.IsExactKey ? 1 : 0);

    private static CellToken[] Decode(string text)
    {
        try
        {
            var bytes = Base64Url.DecodeFromChars(text);
            var reader = new ByteReader(bytes, Votes.MaxMembers, 1);
            var parts = bytes is [HasParts, ..] ? ReadParts(ref reader) : [new CellToken(0, 0, WatchCodec.ReadToken(ref reader))];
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

    private static CellToken[] ReadParts(ref ByteReader reader)
    {
        reader.ReadByte();
        var parts = new CellToken[reader.ReadCount(MinPartBytes)];
        for (var i = 0; i < parts.Length; i++)
            parts[i] = new CellToken(reader.ReadInt32(), reader.ReadFixed64(), WatchCodec.ReadToken(ref reader));
        return parts;
    }
}
