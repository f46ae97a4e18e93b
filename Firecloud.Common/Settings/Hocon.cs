namespace Firecloud.Common.Settings;

/// <summary>Formats values as HOCON text.</summary>
internal static class Hocon
{
    /// <summary>Escapes and quotes a string for use in HOCON.</summary>
    public static string Quote(string text) =>
        $"\"{text.Replace("\\", "\\\\", StringComparison.Ordinal).Replace("\"", "\\\"", StringComparison.Ordinal)}\"";

    /// <summary>Formats the items as a HOCON list of quoted strings.</summary>
    public static string List<T>(IEnumerable<T> items) => $"[{string.Join(", ", items.Select(item => Quote($"{item}")))}]";
}
