using System.Buffers;
using Akka.Configuration;

namespace Firecloud.Common.Settings;

/// <summary>A setting that a HOCON text assigns, with its path and the number of its line.</summary>
internal sealed record HoconAssignment(string Path, int Line);

/// <summary>A substitution, <c>${Target}</c>, in the value of the setting with the given path.</summary>
internal sealed record HoconReference(string Path, string Target, int Line);

/// <summary>An include statement, with its enclosing section and the number of assignments that precede it.</summary>
internal sealed record HoconInclude(string Section, int Line, int PrecedingAssignments);

/// <summary>Checks the syntax of a HOCON text, and finds the line of each setting.</summary>
/// <remarks>
/// Akka's parser skips tokens that it does not expect, reports no lines, and loops on some lists until it runs out of memory. It
/// must therefore receive only the <see cref="Text"/> of this class. Errors quote no value, because a value may be a secret.
/// </remarks>
internal sealed class HoconSyntax
{
    private const char End = '\0';
    private const string ReservedCharacters = "$\"{}[]:=,#`^?!@*&\\";
    private const string TripleQuote = "\"\"\"";
    private const string EncodingError = "the text is not valid UTF-8. Save the file as UTF-8.";
    private const string BackslashError =
        "a backslash starts an escape sequence. Write a Windows path in double quotes and with forward slashes, as in \"C:/data\".";

    private static readonly SearchValues<char> NameEnds = SearchValues.Create("=:{#\n\"$");

    private readonly string _file;
    private readonly char[] _text;
    private int _index;
    private int _line = 1;

    /// <param name="file">The file name to use in error messages.</param>
    /// <param name="text">The HOCON text.</param>
    /// <exception cref="ConfigurationException">The text is malformed, or Akka would misread it.</exception>
    public HoconSyntax(string file, string text)
    {
        _file = file;
        // Joined files contain byte order marks, and text from web pages contains zero-width spaces.
        _text = [.. text.ReplaceLineEndings("\n").Where(c => c is not ('\uFEFF' or '\u200B' or '\u2060')), '\n'];
        if (_text.Contains(End))
            throw Error("", EncodingError);
        SkipBlankLines();
        if (Current != '{')
        {
            ReadFields("", openingLine: null);
            return;
        }
        ReadSection("");
        SkipBlankLines();
        if (Current != End)
            throw Error("", "the text after the outermost '}' would be ignored. Move the text inside the braces.");
    }

    private enum ValuePart
    {
        None,
        Word,
        Quoted,
        Section,
        Other,
    }

    /// <summary>Gets an equivalent text, which has only the separators and spaces that Akka's parser understands.</summary>
    public string Text => new(_text);

    /// <summary>Gets the assignments of single values and lists, in the order of the text.</summary>
    public List<HoconAssignment> Assignments { get; } = [];

    /// <summary>Gets the substitutions.</summary>
    public List<HoconReference> References { get; } = [];

    /// <summary>Gets the include statements, in the order of the text.</summary>
    public List<HoconInclude> Includes { get; } = [];

    private char Current => _index < _text.Length ? _text[_index] : End;

    private ReadOnlySpan<char> Rest => _text.AsSpan(_index);

    private bool IsAtComment => Current == '#' || Rest.StartsWith("//");

    private bool IsAtValueEnd => Current is End or '\n' or ',' or '}' or ']' || IsAtComment;

    private bool IsAtWord => !IsAtValueEnd && !char.IsWhiteSpace(Current) && !ReservedCharacters.Contains(Current);

    /// <summary>Joins the path of a section, which may be empty, and a path within that section.</summary>
    public static string Join(string section, string path) => section.Length == 0 ? path : $"{section}.{path}";

    /// <summary>Returns true if two paths are equal, or if one is a section that contains the other.</summary>
    public static bool Overlap(string left, string right) =>
        $"{left}.".StartsWith($"{right}.", StringComparison.Ordinal) || right.StartsWith($"{left}.", StringComparison.Ordinal);

    /// <summary>Creates an error that names the file, the line and, unless the path is empty, the setting.</summary>
    public ConfigurationException Error(string path, string cause, int? line = null) =>
        new($"{_file}, line {line ?? _line}: {cause}{(path.Length > 0 ? $" Check {SecretText.Redact(path)}." : "")}");

    private void ReadSection(string path)
    {
        _index++;
        ReadFields(path, _line);
    }

    private void ReadFields(string section, int? openingLine)
    {
        SkipBlankLines();
        while (Current is not (End or '}' or ']'))
        {
            ReadField(section);
            SkipSeparator();
        }
        if (openingLine is { } line)
            CloseBracket('}', line, section);
        else if (Current != End)
            throw Error(section, $"unexpected '{Current}' without a matching opening bracket.");
    }

    private void ReadField(string section)
    {
        var line = _line;
        var name = ReadName(section);
        var path = Join(section, name);
        SkipBlankLines();
        if (name == "include" && Current is not ('=' or ':' or '{'))
        {
            if (Current != '"')
                throw Error(section, "only include \"FILE\" is supported, with the path in double quotes.", line);
            ReadQuoted(section);
            Includes.Add(new HoconInclude(section, line, Assignments.Count));
            return;
        }
        if (Current == '{')
        {
            ReadSection(path);
            return;
        }
        if (Rest.StartsWith("+="))
            throw Error(path, "+= is not supported. Write all items in one list.");
        if (Current is not ('=' or ':'))
            throw Error(path, DescribeMissingAssignment(name), line);
        _index++;
        SkipBlankLines();
        // A value may start on the next line, but the name of the next setting is not a value.
        if (IsAtValueEnd || (_line > line && IsAtNextField()))
            throw Error(
                "",
                $"{SecretText.Redact(path)} = (no value): write the value after '=', or \"\" for an empty string.",
                line
            );
        if (ReadValue(path) != ValuePart.Section)
            Assignments.Add(new HoconAssignment(path, line));
    }

    private static string DescribeMissingAssignment(string name) =>
        name is [>= '0' and <= '9', ..]
            ? "a comma ends a value. Write a number as 10000 or 1.5, and a list as [1, 2]."
            : "expected '=' after the name of a setting. Write name = value, a list as [\"a\", \"b\"], and # before a comment.";

    private bool IsAtNextField() => IsAtWord && Rest[Rest.IndexOfAny(NameEnds)] is '=' or ':' or '{';

    private string ReadName(string section)
    {
        var start = _index;
        while (Current == '"' || (IsAtWord && !Rest.StartsWith("+=")))
        {
            if (Current == '"')
                ReadQuoted(section);
            else
                ReadWord(section);
        }
        if (_index == start)
            throw Error(section, $"expected the name of a setting, but found '{Current}'. Write name = value or name {{ … }}.");
        return new string(_text, start, _index - start).Replace("\"", "", StringComparison.Ordinal);
    }

    // Returns the kind of the last part of the value.
    private ValuePart ReadValue(string path)
    {
        var previous = ValuePart.None;
        while (!IsAtValueEnd)
        {
            var part = ReadValuePart(path);
            if ((previous, part) is (ValuePart.Quoted, ValuePart.Quoted or ValuePart.Word) or (ValuePart.Word, ValuePart.Quoted))
                throw Error(path, "text beside a quoted string would become part of it. Separate items with commas.");
            previous = part;
            SkipSpaces();
        }
        return previous;
    }

    private ValuePart ReadValuePart(string path)
    {
        switch (Current)
        {
            case '"':
                ReadQuoted(path);
                return ValuePart.Quoted;
            case '{':
                ReadSection(path);
                return ValuePart.Section;
            case '[':
                ReadList(path);
                return ValuePart.Other;
            case '$' when Rest.StartsWith("${"):
                ReadReference(path);
                return ValuePart.Other;
            case '\\':
                throw Error(path, BackslashError);
            case var _ when IsAtWord:
                if (ReadWord(path).Contains('/') && IsAtComment)
                    throw Error(path, "# and // start a comment. Write a path that contains them in double quotes.");
                return ValuePart.Word;
            case ':' when Rest.StartsWith(":\\"):
                throw Error(path, BackslashError);
            default:
                throw Error(path, $"a value that contains '{Current}' must be written in double quotes, one setting per line.");
        }
    }

    private void ReadList(string path)
    {
        var line = _line;
        _index++;
        SkipBlankLines();
        while (Current is not (End or '}' or ']'))
        {
            if (IsAtNextField() && Rest[Rest.IndexOfAny("=:{")] == '=' && _line > line)
                throw Error(path, "the bracket opened on this line is never closed. Add the missing ']'.", line);
            if (ReadValue(path) == ValuePart.None)
                throw Error(path, "an item is missing before this comma.");
            SkipSeparator();
        }
        CloseBracket(']', line, path);
    }

    private void CloseBracket(char bracket, int openingLine, string path)
    {
        if (Current == End)
            throw Error(path, $"the bracket opened on this line is never closed. Add the missing '{bracket}'.", openingLine);
        if (Current != bracket)
            throw Error(path, $"found '{Current}', but expected '{bracket}' to close the bracket on line {openingLine}.");
        _index++;
    }

    private void ReadReference(string path)
    {
        var length = Rest.IndexOfAny('}', '\n');
        var target = Rest[2..length].ToString();
        if (Rest[length] != '}')
            throw Error(path, "the substitution is never closed. Add the missing '}'.");
        if (target.Any(c => char.IsWhiteSpace(c) || ReservedCharacters.Contains(c)))
        {
            throw Error(
                path,
                $"${{{SecretText.Redact(target)}}} is not supported, because optional substitutions and environment "
                    + "variables are not available. Specify the value, or use ${path} to refer to another setting."
            );
        }
        References.Add(new HoconReference(path, target, _line));
        _index += length + 1;
    }

    private string ReadWord(string path)
    {
        var start = _index;
        while (IsAtWord && !Rest.StartsWith("+="))
        {
            if (Current == '\uFFFD')
                throw Error(path, EncodingError);
            if (Current == ';')
                throw Error(path, "a semicolon neither ends a setting nor starts a comment. Remove it, or use # for a comment.");
            if (TypedText.IsQuote(Current))
                throw Error(path, $"{Current} does not quote a string. Use straight double quotes (\").");
            if (Rest.StartsWith("/*") && _index == start)
                throw Error(path, "/* … */ is not a comment. Start each line of a comment with # or //.");
            _index++;
        }
        if (_index == start)
            throw Error(path, "+= is not supported. Write all items in one list.");
        return new string(_text, start, _index - start);
    }

    private void ReadQuoted(string path)
    {
        var isMultiline = Rest.StartsWith(TripleQuote);
        var quote = isMultiline ? TripleQuote : "\"";
        var line = _line;
        _index += quote.Length;
        var start = _index;
        while (!Rest.StartsWith(quote))
        {
            if (Current == End || (Current == '\n' && !isMultiline))
                throw Error(path, $"the string is never closed. Add the missing {quote}.", line);
            if (Current == '\uFFFD')
                throw Error(path, EncodingError);
            if (Current == '\\' && !isMultiline)
                SkipEscape(path, start);
            else
                Advance();
        }
        _index += quote.Length;
    }

    // Also rejects a single backslash after a drive letter, because a Windows path such as "C:\temp\new" happens to contain only
    // valid escape sequences.
    private void SkipEscape(string path, int start)
    {
        var followsDrive = _text.AsSpan((start - 1).._index) is [.., '"' or ':', var drive, ':'] && char.IsAsciiLetter(drive);
        var isValid = Rest[1] switch
        {
            '\\' => true,
            'u' => !followsDrive && Rest.Length > 6 && Rest[2..6].ToArray().All(char.IsAsciiHexDigit),
            var escaped => !followsDrive && "\"/bfnrt".Contains(escaped),
        };
        if (!isValid)
            throw Error(path, BackslashError);
        _index += 2;
    }

    private void SkipSeparator()
    {
        SkipBlankLines();
        if (Current != ',')
            return;
        // Akka rejects a comma after a section or at the start of a line, but accepts a line break in every place.
        _text[_index++] = '\n';
        SkipBlankLines();
    }

    private void SkipBlankLines()
    {
        SkipSpaces();
        while (Current == '\n' || IsAtComment)
        {
            _index += Rest.IndexOf('\n');
            Advance();
            SkipSpaces();
        }
    }

    // Akka would end a value at a no-break space, and so read "5 s" as 5.
    private void SkipSpaces()
    {
        while (Current != '\n' && char.IsWhiteSpace(Current))
            _text[_index++] = ' ';
    }

    private void Advance()
    {
        if (_text[_index++] == '\n')
            _line++;
    }
}
