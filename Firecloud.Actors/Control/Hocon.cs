using System.Text.Json;

namespace Firecloud.Actors.Control;

/// <summary>Formats values for generated configurations.</summary>
internal static class Hocon
{
    /// <summary>Returns a quoted string in which all special characters are escaped.</summary>
    public static string Quote(string text) => $"\"{JsonEncodedText.Encode(text)}\"";

    /// <summary>Returns a list of quoted strings.</summary>
    public static string List<T>(IEnumerable<T> items) => $"[{string.Join(", ", items.Select(item => Quote($"{item}")))}]";
}
