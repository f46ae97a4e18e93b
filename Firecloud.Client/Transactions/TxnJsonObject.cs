using System.Text;
using System.Text.Json;

namespace Firecloud.Client.Transactions;

/// <summary>
/// The JSON properties of one transaction condition or operation. The parser removes each property that it uses, and any leftover
/// property is an error. All methods report errors with a <see cref="FormatException"/> that names the JSON path.
/// </summary>
internal sealed class TxnJsonObject
{
    private const string Base64Suffix = "Base64";
    private const int MaxQuotedBytes = 40;

    // Represents a null, an array, an object, or a number that is not a 64-bit integer. No property accepts such a value.
    private static readonly object OtherValue = new();

    private static readonly string[] BinaryNames = ["key", "value", "name", "prefix", "start", "end"];

    private readonly string _path;
    private readonly Dictionary<string, object> _values = [];
    private string? _kind;

    private TxnJsonObject(string path) => _path = path;

    /// <summary>Reads the object that starts at the reader's current token.</summary>
    /// <param name="reader">The reader, which is left at the end of the object.</param>
    /// <param name="path">The JSON path of the object.</param>
    /// <param name="names">The valid property names, without their Base64 variants.</param>
    public static TxnJsonObject Read(ref Utf8JsonReader reader, string path, string[] names)
    {
        RequireStart(ref reader, path);
        var json = new TxnJsonObject(path);
        while (ReadName(ref reader, path, names, json._values.ContainsKey) is { } name)
        {
            reader.Read();
            json._values[name] = reader.TokenType switch
            {
                JsonTokenType.String when name.EndsWith(Base64Suffix, StringComparison.Ordinal) => ReadBase64(ref reader)
                    ?? throw json.Fail(name, "The value is not valid Base64. Use the standard alphabet with padding."),
                JsonTokenType.String => ReadUtf8(ref reader)
                    ?? throw json.Fail(name, "The value is not valid Unicode text. Specify binary data in Base64."),
                JsonTokenType.Number when reader.TryGetInt64(out var number) => number,
                JsonTokenType.True or JsonTokenType.False => reader.GetBoolean(),
                _ => OtherValue,
            };
            reader.Skip();
        }
        return json;
    }

    /// <summary>Throws unless the reader's current token starts an object.</summary>
    public static void RequireStart(ref Utf8JsonReader reader, string path)
    {
        if (reader.TokenType != JsonTokenType.StartObject)
            throw CreateError(path, "The value is not an object. Specify properties in braces.");
    }

    /// <summary>Reads a property name that is valid and not repeated, or returns null at the end of the object.</summary>
    public static string? ReadName(ref Utf8JsonReader reader, string path, string[] names, Func<string, bool> wasSeen)
    {
        if (!reader.Read() || reader.TokenType == JsonTokenType.EndObject)
            return null;
        var name = Abbreviate(ReadUtf8(ref reader) ?? reader.ValueSpan);
        var baseName = Array.Find(BinaryNames, binary => name == binary + Base64Suffix) ?? name;
        if (!names.Contains(baseName))
            throw CreateError(
                $"{path}.{name}",
                $"The property is unknown. Use only these properties: {string.Join(", ", names)}."
            );
        return wasSeen(name) ? throw CreateError($"{path}.{name}", "The property is repeated. Specify it only once.") : name;
    }

    /// <summary>Creates the exception for an error at a JSON path.</summary>
    public static FormatException CreateError(string path, string message) => new($"Invalid transaction at {path}: {message}");

    /// <summary>Creates the exception for an error in a property of this object.</summary>
    public FormatException Fail(string name, string message) => CreateError($"{_path}.{name}", message);

    /// <summary>Removes and returns an optional property. A string is returned as bytes, and an integer as a long.</summary>
    public object? Take(string name) => _values.Remove(name, out var value) ? value : null;

    /// <summary>Removes and returns a required string property, whose value must be one of the given choices.</summary>
    public string TakeChoice(string name, params string[] choices)
    {
        var value = Take(name);
        _kind = value is byte[] bytes ? Abbreviate(bytes) : null;
        if (_kind is not null && choices.Contains(_kind))
            return _kind;
        var problem =
            value is null ? "The property is missing."
            : _kind is null ? "The value is not a string."
            : $"The value \"{_kind}\" is unknown.";
        throw Fail(name, $"{problem} Specify one of: {string.Join(", ", choices)}.");
    }

    /// <summary>Removes and returns a required string property.</summary>
    public string TakeText(string name) => Encoding.UTF8.GetString(TakeString(name));

    /// <summary>Removes a required string property or its Base64 variant, and returns the bytes.</summary>
    public byte[] TakeBytes(string name)
    {
        var encodedName = name + Base64Suffix;
        if (!_values.ContainsKey(encodedName))
            return TakeString(name);
        return _values.ContainsKey(name)
            ? throw Fail(encodedName, $"The object also has \"{name}\". Specify only one of the two properties.")
            : TakeString(encodedName);
    }

    /// <summary>Like <see cref="TakeBytes"/>, but returns null if the object has neither variant of the property.</summary>
    public byte[]? TakeOptionalBytes(string name) =>
        _values.ContainsKey(name) || _values.ContainsKey(name + Base64Suffix) ? TakeBytes(name) : null;

    /// <summary>Throws if the object has a property that the parser has not consumed.</summary>
    public void RequireAllTaken()
    {
        if (_values.Count > 0)
            throw Fail(_values.Keys.First(), $"The property does not apply to \"{_kind}\". Remove the property.");
    }

    private byte[] TakeString(string name) =>
        Take(name) switch
        {
            byte[] bytes => bytes,
            null => throw Fail(name, $"The property is missing. Add it, because \"{_kind}\" requires it."),
            _ => throw Fail(name, "The value is not a string. Specify text in double quotes."),
        };

    private static string Abbreviate(ReadOnlySpan<byte> text) =>
        text.Length <= MaxQuotedBytes ? Encoding.UTF8.GetString(text) : $"{Encoding.UTF8.GetString(text[..MaxQuotedBytes])}…";

    // Returns null if the string contains invalid UTF-8 or an unpaired surrogate.
    private static byte[]? ReadUtf8(ref Utf8JsonReader reader)
    {
        var bytes = new byte[reader.ValueSpan.Length];
        try
        {
            var length = reader.CopyString(bytes);
            return length == bytes.Length ? bytes : bytes[..length];
        }
        catch (InvalidOperationException)
        {
            return null;
        }
    }

    private static byte[]? ReadBase64(ref Utf8JsonReader reader)
    {
        try
        {
            return reader.TryGetBytesFromBase64(out var bytes) ? bytes : null;
        }
        catch (InvalidOperationException)
        {
            return null; // The string contains an unpaired surrogate.
        }
    }
}
