using System.Security.Cryptography;
using System.Text;
using System.Text.RegularExpressions;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>A script of a client, translated from Lua 5.1 to Lua 5.4. See docs/internals/lua.md.</summary>
internal sealed partial class Script
{
    /// <summary>
    /// The maximum length of a script, in bytes. The limit is needed because compilation cannot be interrupted.
    /// </summary>
    public const int MaxBytes = 64 * 1024;

    // Branches are limited, because Lua's compilation time is quadratic in the number of jumps in one expression or block.
    private const int MaxBranches = 2048;

    // Local variables are limited, because the Lua compiler compares each name with the locals of all enclosing functions.
    private const int MaxLocals = 2048;

    // Prepended to every script to receive its arguments: the globals, helpers for the operators .., # and %, and a table that
    // records the line of the latest return statement (see sandbox.lua).
    // _ENV is declared local so that a script cannot replace the globals for its later runs. The semicolon stops the script's
    // text from continuing this statement, where the local _ENV is not yet in scope.
    private const string Prologue = "local _ENV, __join, __len51, __mod51, __returned = ...; ";

    private Script(string hash, ReadOnlyMemory<byte> source, bool isReadOnly)
    {
        Hash = hash;
        HashBytes = Encoding.ASCII.GetBytes(hash);
        Source = source;
        IsReadOnly = isReadOnly;
    }

    /// <summary>Gets the SHA-1 hash of the original text, in lower-case hexadecimal digits.</summary>
    public string Hash { get; }

    public byte[] HashBytes { get; }

    /// <summary>Gets the original text without its header. The translation is not kept, because it can be much larger.</summary>
    public ReadOnlyMemory<byte> Source { get; }

    /// <summary>Gets a value indicating whether compiling the script can take long enough to delay other clients.</summary>
    public bool IsLarge => Source.Length > MaxBytes / 4;

    /// <summary>Gets a value indicating whether the script declares the no-writes flag.</summary>
    public bool IsReadOnly { get; }

    /// <summary>
    /// Gets a value indicating whether the script may use the receiver count that PUBLISH returns. Counting costs a round trip.
    /// </summary>
    public bool MayUseReceiverCount { get; private init; }

    /// <summary>Gets or sets a value indicating whether any run of the script has used a key that it did not declare.</summary>
    public bool UsesUndeclaredKeys { get; set; }

    /// <summary>Gets or sets a value indicating whether the latest run of the script has published a message.</summary>
    public bool Publishes { get; set; }

    /// <summary>Returns the hash by which the Redis protocol identifies a script.</summary>
    public static string ComputeHash(ReadOnlySpan<byte> text) =>
#pragma warning disable CA5350 // The protocol requires SHA-1, and each user has a separate cache.
        Convert.ToHexStringLower(SHA1.HashData(text));
#pragma warning restore CA5350

    /// <summary>Validates a script and reads its flags.</summary>
    /// <exception cref="ScriptStoppedException">The script is too large, or its first line is invalid.</exception>
    public static Script Parse(byte[] text)
    {
        if (text.Length > MaxBytes)
            throw new ScriptStoppedException(
                $"The script has {text.Length} bytes, but the limit is {MaxBytes}. Pass data in ARGV."
            );
        var source = Encoding.Latin1.GetString(text);
        var branches = 0;
        var header = source.StartsWith("#!", StringComparison.Ordinal) ? source.Split('\n', 2)[0] : "";
        if (header.Length > 0 && !Header().IsMatch(header))
            throw new ScriptStoppedException("The first line of the script is invalid. Use #!lua, optionally with flags=FLAG,….");
        var body = source[header.Length..];
        var locals = 0;
        var isDeclaring = false;
        var previousEnd = 0;
        foreach (var match in Token().EnumerateMatches(body))
        {
            var token = body.AsSpan(match.Index, match.Length);
            if (token is "and" or "or" or "elseif" or "break" or "goto" or "::")
                branches++;
            // Count the declared variables. A declaration is a comma-separated list of names that starts at "local", "function"
            // or "for", and ends at "=", ")" or "in".
            var gap = body.AsSpan(previousEnd..match.Index);
            var startsList = token is "local" or "function" or "for";
            isDeclaring = startsList || (isDeclaring && token is not "in" && !gap.ContainsAny('=', ')'));
            if (startsList || (isDeclaring && gap.Contains(',')))
                locals++;
            previousEnd = match.Index + match.Length;
        }
        if (locals > MaxLocals)
            throw new ScriptStoppedException(
                $"The script declares {locals} variables and parameters, but the limit is {MaxLocals}. Use a table."
            );
        return branches <= MaxBranches
            ? new Script(ComputeHash(text), text.AsMemory(header.Length), header.Contains("no-writes", StringComparison.Ordinal))
            {
                MayUseReceiverCount = MayUsePublishResult(body),
            }
            : throw new ScriptStoppedException(
                $"The script has {branches} uses of and, or, elseif and break, but the limit is {MaxBranches}. Use a table or a loop."
            );
    }

    /// <summary>Returns the script in Lua 5.4, with the same line numbers as the original.</summary>
    public byte[] Translate()
    {
        var body = Encoding.Latin1.GetString(Source.Span);
        var line = 1;
        var counted = 0;
        return Encoding.Latin1.GetBytes(Prologue + Token().Replace(body, Replace));

        string Replace(Match token)
        {
            line = line + body.AsSpan(counted..token.Index).Count('\n');
            counted = token.Index;
            return TranslateToken(token.Value, line);
        }
    }

    // A conservative check that returns false only if every redis call discards its result or is not a PUBLISH.
    private static bool MayUsePublishResult(string body)
    {
        var previousEnd = 0;
        var openTables = 0;
        var expectsOperand = false;
        foreach (var match in Token().EnumerateMatches(body))
        {
            var gap = body.AsSpan(previousEnd..match.Index).Trim();
            var token = body.AsSpan(match.Index, match.Length);
            previousEnd = match.Index + match.Length;
            openTables = openTables + gap.Count('{') - gap.Count('}');
            if (!gap.IsEmpty)
                expectsOperand = gap[^1] is not (')' or ']' or '}' or ';');
            if (
                token is "_G" or "_ENV"
                || (token is "redis" && (expectsOperand || openTables > 0) && !OtherCall().IsMatch(body, previousEnd))
            )
                return true;
            if (token is not ['-', '-', ..])
                expectsOperand =
                    token
                        is "return"
                            or "and"
                            or "or"
                            or "not"
                            or "if"
                            or "elseif"
                            or "while"
                            or "until"
                            or "in"
                            or ".."
                            or "#"
                            or "%";
        }
        return false;
    }

    private static string TranslateToken(string token, int line) =>
        token switch
        {
            ".." => " .. __join .. ",
            "#" => " __len51 ^ ",
            ['#', ..] => $"({token} + 0.0)",
            "%" => "% __mod51 ^ ",
            "return" => $"__returned.line = {line} return",
            // Lua 5.1 ignores a backslash that starts no escape sequence.
            ['"' or '\'', ..] => Escape().Replace(token, escape => escape.Groups[1].Success ? escape.Value : escape.Value[1..]),
            _ when Integer().IsMatch(token) => token + ".0",
            _ => token,
        };

    // Matches one Lua token: a string, a comment, a name, a number, a run of dots or colons, or the % or # operator. A # token
    // includes its operand if the operand is a simple name. An unterminated string extends to the end of the source, which keeps
    // matching linear. Token boundaries must be the same as in Lua's lexer, or a script could evade its limits.
    [GeneratedRegex(
        """(?:--)?\[(=*)\[.*?(?:\]\1\]|\z)|--[^\r\n]*|"(?>[^"\\]+|\\.)*"?|'(?>[^'\\]+|\\.)*'?|[A-Za-z_][A-Za-z0-9_]*|0[xX](?:[pP][+-]|[A-Za-z0-9_.])*|\.?[0-9](?:[eE][+-]|[A-Za-z0-9_.])*|\.{2,3}|::|#(?>[A-Za-z_][A-Za-z0-9_]*)(?=\s*(?:[A-Za-z)\]},;+*/%<>=~]|-[^-]|\.\.|\z))|[#%]""",
        RegexOptions.Singleline
    )]
    private static partial Regex Token();

    [GeneratedRegex("""\\(?:([abfnrtv\\"'0-9\r\n])|.)""", RegexOptions.Singleline)]
    private static partial Regex Escape();

    [GeneratedRegex(
        """\G\.(?:(?!p?call)\w|p?call\s*\(\s*(['"])(?!s?publish)\w+\1\s*[,)])""",
        RegexOptions.IgnoreCase | RegexOptions.CultureInvariant
    )]
    private static partial Regex OtherCall();

    [GeneratedRegex(@"\A(?:[0-9]+|0[xX][0-9a-fA-F]+)\z")]
    private static partial Regex Integer();

    [GeneratedRegex(@"\A#!lua(?: +flags=(?:(?:no-writes|allow-oom|allow-stale|no-cluster|allow-cross-slot-keys),?)*)?\s*\z")]
    private static partial Regex Header();
}
