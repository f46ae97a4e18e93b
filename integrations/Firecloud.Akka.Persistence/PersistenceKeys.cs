using System.Buffers;
using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using Firecloud.Client;

namespace Firecloud.Persistence;

/// <summary>Builds the keys of the plugins. See docs/internals/akka-persistence.md for the layout.</summary>
internal sealed class PersistenceKeys(string prefix)
{
    private const int NumberLength = 19;
    private const int MaxNameLength = 128;

    private static readonly SearchValues<char> Unescaped = SearchValues.Create(
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.:/|@+="
    );

    public string Heads { get; } = $"{prefix}head/";

    public string TagCounters { get; } = $"{prefix}tag/";

    /// <summary>Appends a zero-padded, non-negative number to a prefix, so that the keys sort in numeric order.</summary>
    public static string At(string prefix, long number) => string.Create(CultureInfo.InvariantCulture, $"{prefix}{number:D19}");

    /// <summary>Returns the number at the end of a key.</summary>
    public static long GetNumber(StoreKey key) => long.Parse(key.Bytes.AsSpan(^NumberLength), CultureInfo.InvariantCulture);

    /// <summary>Returns the range of keys that consist of the prefix and a number between the two bounds, inclusive.</summary>
    public static KeyRange Between(string prefix, long first, long last) =>
        KeyRange.Between(At(prefix, first), $"{At(prefix, last)}~");

    /// <summary>
    /// Escapes a string as ASCII text that contains no braces. UTF-8 is not used because it would lose unpaired surrogates.
    /// </summary>
    public static string Escape(string text) =>
        text.AsSpan().ContainsAnyExcept(Unescaped)
            ? string.Concat(text.Select(c => Unescaped.Contains(c) ? $"{c}" : $"%{(int)c:X4}"))
            : text;

    public static string Unescape(string text) =>
        text.Contains('%')
            ? string.Concat(text.Split('%').Select((s, i) => i == 0 ? s : $"{(char)Convert.ToUInt16(s[..4], 16)}{s[4..]}"))
            : text;

    public string Head(string persistenceId) => Heads + GetName(persistenceId);

    public string Events(string persistenceId) => $"{prefix}event/{GetName(persistenceId)}/";

    public string TagCounter(string tag) => TagCounters + GetName(tag);

    public string TagIndex(string tag) => $"{prefix}index/{GetName(tag)}/";

    public string SnapshotGuard(string persistenceId) => $"{prefix}snapshot/{GetName(persistenceId)}/";

    // Encloses the name in braces, so that no name is a prefix of another. The braces also form a Redis-style hash tag, which
    // keeps all of an entity's keys in one cell (replica group).
    private static string GetName(string text)
    {
        var name = Escape(text);
        if (name.Length is 0 or > MaxNameLength)
            name = $"{name[..Math.Min(name.Length, 63)]}~{Convert.ToHexString(SHA256.HashData(Encoding.ASCII.GetBytes(name)))}";
        return $"{{{name}}}";
    }
}
