using Akka.Configuration;
using Akka.Configuration.Hocon;

namespace Firecloud.Transport.Settings;

/// <summary>
/// Detects HOCON syntax errors that Akka's parser ignores silently and that would cause the rest of a file to be misread.
/// </summary>
internal static class HoconValidator
{
    private const string BackslashError =
        "a backslash starts an escape sequence. Write a Windows path in double quotes and with forward slashes, as in \"C:/data\".";

    /// <param name="file">The file name to use in error messages.</param>
    /// <param name="text">The HOCON text of the file.</param>
    /// <exception cref="ConfigurationException">
    /// A brace or bracket is unbalanced, or the text contains an unsupported substitution.
    /// </exception>
    public static void Check(string file, string text)
    {
        var open = new Stack<(char Closing, int Line)>();
        var line = 1;
        char? first = null;
        for (var index = 0; index < text.Length; index++)
        {
            var rest = text.AsSpan(index);
            if (open.Count == 0 && !char.IsWhiteSpace(text[index]) && text[index] != '#' && !rest.StartsWith("//"))
            {
                if (first == '{')
                    throw SyntaxError(
                        file,
                        line,
                        "the text after the outermost '}' would be ignored. Move the text inside the braces."
                    );
                first ??= text[index];
            }
            switch (text[index])
            {
                case '\n':
                    line++;
                    break;
                case '#':
                    index += LengthUntil(rest, "\n") - 1;
                    break;
                case '/' when rest.StartsWith("//"):
                    index += LengthUntil(rest, "\n") - 1;
                    break;
                case '"':
                    var length = rest.StartsWith("\"\"\"") ? 3 + LengthUntil(rest[3..], "\"\"\"") + 3 : QuotedStringLength(rest);
                    if (!rest.StartsWith("\"\"\"") && HasUnescapedBackslash(rest[..length]))
                        throw SyntaxError(file, line, BackslashError);
                    line += rest[..Math.Min(length, rest.Length)].Count('\n');
                    index += length - 1;
                    break;
                case '$' when rest.StartsWith("${?"):
                    throw SyntaxError(
                        file,
                        line,
                        $"{Secrets.Redact(rest[..Math.Min(LengthUntil(rest, "\n"), LengthUntil(rest, "}") + 1)].ToString())} is not supported, because optional substitutions and environment "
                            + "variables are not available. Specify the value, or use ${path} to refer to another setting."
                    );
                case var _ when NeedsQuotesInList(rest) && open.TryPeek(out var inner) && inner.Closing == ']':
                    throw SyntaxError(file, line, $"a list item that contains '{text[index]}' must be written in double quotes.");
                case '\\':
                    throw SyntaxError(file, line, BackslashError);
                case '{':
                    open.Push(('}', line));
                    break;
                case '[':
                    open.Push((']', line));
                    break;
                case '}' or ']':
                    CloseBracket(open, text[index], file, line);
                    break;
            }
        }
        if (open.TryPop(out var missing))
            throw SyntaxError(
                file,
                missing.Line,
                $"the bracket opened on this line is never closed. Add the missing '{missing.Closing}'."
            );
    }

    /// <summary>
    /// Rejects a configuration that merges a substituted section (<c>${path}</c>) with other settings, because Akka would ignore
    /// the substituted settings.
    /// </summary>
    /// <param name="file">The file name to use in error messages.</param>
    /// <param name="parsed">The configuration as parsed, without fallbacks.</param>
    /// <exception cref="ConfigurationException">The settings of a substituted section would be ignored.</exception>
    public static void CheckSubstitutions(string file, Config parsed)
    {
        var sections = parsed.Substitutions?.Where(s => s.ResolvedValue?.IsObject() == true) ?? [];
        if (sections.Except(StandaloneSubstitutions(parsed.Root)).FirstOrDefault() is { } dropped)
        {
            throw new ConfigurationException(
                $"{file}: the section ${{{dropped.Path}}} cannot be merged with other settings and would be ignored. "
                    + "Write its settings in place, or include them from a file."
            );
        }
    }

    private static ConfigurationException SyntaxError(string file, int line, string message) =>
        new($"{file}, line {line}: {message}");

    // If one of these characters appears unquoted in a list, Akka's parser loops until it runs out of memory.
    private static bool NeedsQuotesInList(ReadOnlySpan<char> text) =>
        text[0] == '$' ? !text.StartsWith("${") : text[0] is ':' or '=' or '`' or '^' or '?' or '!' or '@' or '*' or '&' or '\\';

    private static void CloseBracket(Stack<(char Closing, int Line)> open, char bracket, string file, int line)
    {
        if (!open.TryPop(out var last))
            throw SyntaxError(file, line, $"unexpected '{bracket}' without a matching opening bracket.");
        if (last.Closing != bracket)
            throw SyntaxError(
                file,
                line,
                $"found '{bracket}', but expected '{last.Closing}' to close the bracket on line {last.Line}."
            );
    }

    private static IEnumerable<HoconSubstitution> StandaloneSubstitutions(HoconValue value)
    {
        var elements = value.Values.Where(e => e is not HoconLiteral l || !string.IsNullOrWhiteSpace(l.Value)).ToList();
        return elements is [HoconSubstitution only]
            ? [only]
            : elements
                .OfType<HoconObject>()
                .SelectMany(section => section.Items.Values)
                .Concat(elements.OfType<HoconArray>().SelectMany(list => list))
                .SelectMany(StandaloneSubstitutions);
    }

    // Returns the number of characters before the next delimiter, or the length of the text if there is no delimiter.
    private static int LengthUntil(ReadOnlySpan<char> text, string delimiter) =>
        text.IndexOf(delimiter) is >= 0 and var found ? found : text.Length;

    // Also reports a single backslash after a drive letter, because a Windows path such as "C:\temp\new" happens to contain only
    // valid escape sequences.
    private static bool HasUnescapedBackslash(ReadOnlySpan<char> quoted)
    {
        for (var i = 1; i < quoted.Length - 1; i++)
        {
            if (quoted[i] != '\\')
                continue;
            var followsDrive = quoted[..i] is [.., '"' or ':', var drive, ':'] && char.IsAsciiLetter(drive);
            if (quoted[++i] != '\\' && (followsDrive || quoted[i] is not ('"' or '/' or 'b' or 'f' or 'n' or 'r' or 't' or 'u')))
                return true;
        }
        return false;
    }

    private static int QuotedStringLength(ReadOnlySpan<char> text)
    {
        for (var i = 1; i < text.Length; i++)
        {
            if (text[i] == '\\')
                i++;
            else if (text[i] == '"')
                return i + 1;
        }
        return text.Length;
    }
}
