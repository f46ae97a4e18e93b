using System.ComponentModel;
using System.Diagnostics.CodeAnalysis;
using System.Text.Json;
using System.Text.Json.Serialization;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>
/// An opaque identifier of one write to a key. A later write to the same key has a greater version. The versions of different
/// keys have no meaningful order.
/// </summary>
/// <remarks>
/// A version is serialized to JSON as the string that <see cref="ToString"/> returns. The command line and the HTTP API use the
/// same string. Do not interpret or sort the strings; parse them and compare the versions.
/// </remarks>
[JsonConverter(typeof(EntryVersionJsonConverter))]
public readonly record struct EntryVersion : IComparable<EntryVersion>, IParsable<EntryVersion>
{
    internal EntryVersion(RecordVersion value) => Value = value;

    /// <summary>Gets the version of a key that does not exist. This is the default value.</summary>
    public static EntryVersion None => default;

    /// <summary>Gets a value indicating whether this version is <see cref="None"/>.</summary>
    public bool IsNone => Value.IsNone;

    internal RecordVersion Value { get; }

    /// <summary>Returns true if the left version is older than the right version.</summary>
    public static bool operator <(EntryVersion left, EntryVersion right) => left.Value < right.Value;

    /// <summary>Returns true if the left version is newer than the right version.</summary>
    public static bool operator >(EntryVersion left, EntryVersion right) => left.Value > right.Value;

    /// <summary>Returns true if the left version is older than or equal to the right version.</summary>
    public static bool operator <=(EntryVersion left, EntryVersion right) => left.Value <= right.Value;

    /// <summary>Returns true if the left version is newer than or equal to the right version.</summary>
    public static bool operator >=(EntryVersion left, EntryVersion right) => left.Value >= right.Value;

    /// <summary>Parses a string that <see cref="ToString"/> returned.</summary>
    /// <param name="text">The string to parse.</param>
    /// <exception cref="ArgumentNullException">The string is null.</exception>
    /// <exception cref="FormatException">The string is not a version.</exception>
    public static EntryVersion Parse(string text)
    {
        ArgumentNullException.ThrowIfNull(text);
        return TryParse(text, out var version) ? version : throw new FormatException(DescribeInvalid(text));
    }

    /// <summary>Tries to parse a string that <see cref="ToString"/> returned.</summary>
    /// <param name="text">The string to parse.</param>
    /// <param name="version">The parsed version, or <see cref="None"/> if parsing fails.</param>
    /// <returns>True if the string is a version.</returns>
    public static bool TryParse([NotNullWhen(true)] string? text, out EntryVersion version)
    {
        var isValid = RecordVersion.TryParse(text, out var value);
        version = new EntryVersion(value);
        return isValid;
    }

    /// <inheritdoc/>
    public int CompareTo(EntryVersion other) => Value.CompareTo(other.Value);

    /// <summary>Returns the version as a string that is safe to use in URLs and HTTP headers.</summary>
    public override string ToString() => Value.ToString();

    static EntryVersion IParsable<EntryVersion>.Parse(string s, IFormatProvider? provider) => Parse(s);

    static bool IParsable<EntryVersion>.TryParse(string? s, IFormatProvider? provider, out EntryVersion result) =>
        TryParse(s, out result);

    internal static string DescribeInvalid(string? text) =>
        $"'{text}' is not a Firecloud version. Use a string that EntryVersion.ToString returned.";
}

/// <summary>
/// Converts an <see cref="EntryVersion"/> to and from a JSON string. Source-generated serializers use this class.
/// </summary>
[EditorBrowsable(EditorBrowsableState.Never)]
public sealed class EntryVersionJsonConverter : JsonConverter<EntryVersion>
{
    /// <inheritdoc/>
    public override EntryVersion Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
        EntryVersion.TryParse(reader.GetString(), out var version)
            ? version
            : throw new JsonException(EntryVersion.DescribeInvalid(reader.GetString()));

    /// <inheritdoc/>
    public override void Write(Utf8JsonWriter writer, EntryVersion value, JsonSerializerOptions options) =>
        writer.WriteStringValue(value.ToString());
}
