namespace Firecloud.Server.Shared;

/// <summary>Prepares text that comes from clients for the log.</summary>
internal static class LogText
{
    /// <summary>
    /// Sanitizes untrusted text for the log. Control characters are replaced so that the text cannot forge a log line, and long
    /// text is truncated.
    /// </summary>
    /// <param name="text">The text to sanitize.</param>
    /// <param name="maxLength">The maximum number of characters to keep.</param>
    public static string Sanitize(string text, int maxLength = 2048)
    {
        if (text.Length > maxLength)
            text = $"{text.AsSpan(0, maxLength)}…";
        return text.Any(char.IsControl) ? string.Concat(text.Select(c => char.IsControl(c) ? ' ' : c)) : text;
    }
}
