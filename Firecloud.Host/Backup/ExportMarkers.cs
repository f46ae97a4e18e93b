using System.Text.Json;

namespace Firecloud.Host.Backup;

/// <summary>Checks that each export in a text is complete. Lines outside an export need no markers.</summary>
internal sealed class ExportMarkers
{
    public static readonly ReadOnlyMemory<byte> Begin = "{\"export\":\"begin\"}\n"u8.ToArray();
    public static readonly ReadOnlyMemory<byte> End = "{\"export\":\"end\"}\n"u8.ToArray();

    private long? _beginLine;

    /// <summary>Gets the error to report if the text ends here, or null if no export is incomplete.</summary>
    public string? EndError =>
        _beginLine is { } line
            ? $"The export that begins in line {line} lacks its last line, {{\"export\":\"end\"}}, so it was interrupted or "
                + $"truncated. Export the keys again. To import a part of an export, delete its line {line}."
            : null;

    /// <summary>Returns true if a line is a marker.</summary>
    /// <exception cref="ImportLineException">An export begins before the previous one has ended.</exception>
    public bool TryRead(ReadOnlySpan<byte> line, long lineNumber)
    {
        var marker = Parse(line);
        if (marker is not ("begin" or "end"))
            return false;
        if (marker == "begin" && EndError is { } error)
            throw new ImportLineException(lineNumber, error);
        _beginLine = marker == "begin" ? lineNumber : null;
        return true;
    }

    // Returns the value of an object whose only field is "export". Other tools may have changed the spacing.
    private static string? Parse(ReadOnlySpan<byte> line)
    {
        var json = new Utf8JsonReader(line);
        try
        {
            if (!json.Read() || !json.Read() || json.TokenType != JsonTokenType.PropertyName || !json.ValueTextEquals("export"u8))
                return null;
            var value = json.Read() ? json.GetString() : null;
            return json.Read() && json.TokenType == JsonTokenType.EndObject && !json.Read() ? value : null;
        }
        catch (Exception e) when (e is JsonException or InvalidOperationException)
        {
            return null; // The parser of the records describes the error.
        }
    }
}
