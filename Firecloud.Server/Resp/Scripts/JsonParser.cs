using System.Globalization;
using System.Text;
using static Firecloud.Server.Resp.Scripts.LuaApi;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>Parses JSON and pushes the result onto the Lua stack. The syntax and error messages match lua-cjson.</summary>
internal ref struct JsonParser(LuaStack lua, ReadOnlySpan<byte> text)
{
    private readonly ReadOnlySpan<byte> _text = text;
    private int _offset;

    // A character that identifies the current token's type, or 0 at the end of the input. If the token is a scalar, its value has
    // already been pushed onto the Lua stack.
    private char _token;
    private int _tokenOffset;
    private string? _tokenError;

    public void PushDocument()
    {
        Advance();
        PushValue(depth: 1);
        Advance();
        Expect('\0', "the end");
    }

    private void PushValue(int depth)
    {
        if (_token is not ('{' or '['))
        {
            Expect(_token is '"' or '0' or 't' or 'n' ? _token : '"', "value");
            return;
        }
        if (depth > JsonLibrary.MaxDepth)
            throw new LuaErrorException($"Found too many nested data structures ({depth}) at character {_offset}");
        var closing = _token == '{' ? '}' : ']';
        lua.PushTable(fields: closing == '}' ? 4 : 0);
        Advance();
        for (var count = 1; count > 1 || _token != closing; count++)
        {
            if (closing == '}')
                PushField(depth);
            else
            {
                PushValue(depth + 1);
                lua.SetItem(-2, count);
            }
            Advance();
            if (_token == closing)
                return;
            Expect(',', closing == '}' ? "comma or object end" : "comma or array end");
            Advance();
        }
    }

    private void PushField(int depth)
    {
        Expect('"', "object key string");
        Advance();
        Expect(':', "colon");
        Advance();
        PushValue(depth + 1);
        lua_rawset(lua.L, -3);
    }

    private readonly void Expect(char token, string description)
    {
        if (_token == token)
            return;
        var found = _token switch
        {
            '{' => "T_OBJ_BEGIN",
            '}' => "T_OBJ_END",
            '[' => "T_ARR_BEGIN",
            ']' => "T_ARR_END",
            '"' => "T_STRING",
            '0' => "T_NUMBER",
            't' => "T_BOOLEAN",
            'n' => "T_NULL",
            ':' => "T_COLON",
            ',' => "T_COMMA",
            '\0' => "T_END",
            _ => _tokenError,
        };
        throw new LuaErrorException($"Expected {description} but found {found} at character {_tokenOffset + 1}");
    }

    private void Advance()
    {
        var start = _offset;
        while (_offset < _text.Length && _text[_offset] is (byte)' ' or (byte)'\t' or (byte)'\n' or (byte)'\r')
            _offset++;
        _tokenOffset = _offset;
        _token = _offset < _text.Length ? (char)_text[_offset] : '\0';
        if (_token is '{' or '}' or '[' or ']' or ':' or ',')
            _offset++;
        else if (_token == '"')
            ReadString();
        else if (_token != '\0')
            ReadWord(_text[_offset..]);
        lua.ChargeValue(_offset - start);
    }

    private void ReadWord(ReadOnlySpan<byte> rest)
    {
        if (rest.StartsWith("true"u8) || rest.StartsWith("false"u8))
        {
            lua_pushboolean(lua.L, _token == 't' ? 1 : 0);
            _offset += _token == 't' ? 4 : 5;
            _token = 't';
        }
        else if (rest.StartsWith("null"u8))
        {
            lua_pushlightuserdata(lua.L, 0);
            _offset += 4;
        }
        else if (_token != '.' && LuaNumbers.Scan(lua, rest, out var number) is > 0 and var length)
        {
            lua.Push(number);
            _offset += length;
            _token = '0';
        }
        else
            Reject(_token is '-' or '+' ? "invalid number" : "invalid token");
    }

    private void ReadString()
    {
        lua.Buffer.Length = 0;
        _offset++;
        while (_text[_offset..].IndexOfAny((byte)'"', (byte)'\\') is >= 0 and var length)
        {
            var plain = _text.Slice(_offset, length);
            _offset += length;
            if (_text[_offset] == '"')
            {
                _offset++;
                if (lua.Buffer.Length > 0)
                    lua.Buffer.Write(plain);
                lua.Push(lua.Buffer.Length > 0 ? lua.Buffer.Span : plain);
                return;
            }
            lua.ChargeValue();
            lua.Buffer.Write(plain);
            if (!TryReadEscape(_text[(_offset + 1)..] is [var letter, ..] ? letter : (byte)0))
                return;
        }
        _offset = _text.Length;
        Reject("unexpected end of string");
    }

    private bool TryReadEscape(byte letter)
    {
        var known = letter is (byte)'"' ? 0 : JsonLibrary.EscapeLetters.IndexOf(letter);
        if (known >= 0)
        {
            lua.Buffer.Write(JsonLibrary.Unescaped[known]);
            _offset += 2;
            return true;
        }
        var first = GetCodeUnit(_offset);
        var second = first is { } high && char.IsHighSurrogate(high) ? GetCodeUnit(_offset + 6) : null;
        if (
            first is not { } unit
            || !(second is { } low ? Rune.TryCreate(unit, low, out var rune) : Rune.TryCreate(unit, out rune))
        )
        {
            Reject(letter == 'u' ? "invalid unicode escape code" : "invalid escape code");
            return false;
        }
        rune.EncodeToUtf8(lua.Buffer.Append(rune.Utf8SequenceLength));
        _offset += 6 * rune.Utf16SequenceLength;
        return true;
    }

    private readonly char? GetCodeUnit(int offset) =>
        _text[offset..] is [(byte)'\\', (byte)'u', _, _, _, _, ..]
        && ushort.TryParse(_text.Slice(offset + 2, 4), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var unit)
            ? (char)unit
            : null;

    private void Reject(string error)
    {
        _token = '?';
        _tokenOffset = _offset;
        _tokenError = error;
    }
}
