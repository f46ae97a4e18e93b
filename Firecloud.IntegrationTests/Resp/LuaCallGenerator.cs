using System.Globalization;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>
/// Generates random Lua library calls for <see cref="LuaFuzzTests"/>. Arguments are binary strings, with one character per byte.
/// </summary>
/// <remarks>Generated positions and counts fit in 32 bits, because Redis truncates some of them to 32 bits.</remarks>
internal sealed class LuaCallGenerator(Random random)
{
    // Each entry has the form "function:letters", where each letter selects the random generator for one argument.
    private static readonly string[] Signatures =
    [
        .. """
            string.find:spi string.find:ssib string.match:sp string.match:spi string.gsub:spr string.gsub:spri gmatch:sp callback:sp
            callback:spi string.format:fvv string.format:fnn string.format:fs string.sub:sii string.byte:sii string.char:iii
            string.rep:si string.upper:s string.lower:s string.reverse:s string.len:v tonumber:d tonumber:di tostring:n select:ivv
            unpack:lii table.concat:lsii table.concat:ls table.getn:l insert:liv insert:lv remove:li remove:l operators:nn echo:v
            cjson.decode:j cjson.decode:j cjson.encode:v cjson.encode:l json:t json:m cmsgpack.pack:vl cmsgpack.unpack:k
            cmsgpack.unpack_one:ki cmsgpack.unpack_limit:kii msgpack:t msgpack:m struct.pack:ynvn struct.unpack:yk struct.unpack:yko
            struct.size:y struct:ynvn bit.tobit:n bit.bnot:n bit.bswap:n bit.band:nnn bit.bor:nn bit.bxor:nn bit.lshift:nn
            bit.rshift:nn bit.arshift:nn bit.rol:nn bit.ror:nn bit.tohex:ni math.floor:n math.ceil:n math.abs:n math.sqrt:n
            math.fmod:nn math.pow:nn math.ldexp:ni math.frexp:n math.modf:n math.max:nnn math.min:nn math.log:n math.log10:n
            math.exp:n math.tanh:n math.sinh:n math.atan2:nn math.deg:n math.rad:n
            """.Split([' ', '\n', '\r'], StringSplitOptions.RemoveEmptyEntries),
    ];

    public string[] CreateCall()
    {
        var signature = Pick(Signatures).Split(':');
        var count = random.Next(30) == 0 ? random.Next(signature[1].Length) : signature[1].Length;
        return
        [
            signature[0],
            .. signature[1][..count].Select(kind => random.Next(40) == 0 ? CreateWrongArgument() : CreateArgument(kind)),
        ];
    }

    private string CreateWrongArgument() => Pick("x", "ttrue", "t[]", "sabc", "s2", "n3", "tnull");

    private string CreateArgument(char kind) =>
        kind switch
        {
            's' => "s"
                + Join(12, "a", "a", "b", "ab", "1", "23", " ", "(", ")", "%", ".", "-", "]", "Z", "\0", "\n", "\"", "\xe9"),
            'p' => "s"
                + Join(
                    6,
                    "a",
                    "b",
                    ".",
                    "%d",
                    "%a",
                    "%w",
                    "%s",
                    "%p",
                    "%W",
                    "%z",
                    "%u",
                    "%c",
                    "%x",
                    "*",
                    "*",
                    "+",
                    "-",
                    "?",
                    "(",
                    ")",
                    "(.)",
                    "(a*)",
                    "()",
                    "^",
                    "$",
                    "[ab]",
                    "[^a]",
                    "[a-z]",
                    "[%d-]",
                    "[]",
                    "[",
                    "]",
                    "%",
                    "%1",
                    "%2",
                    "%0",
                    "%b()",
                    "%b",
                    "%f[%w]",
                    "%f",
                    "%.",
                    "\0"
                ),
            'r' => "s" + Join(4, "x", "%0", "%1", "%2", "%%", "%", "%a"),
            'f' => "s" + Join(2, "x", "%%", CreateConversion(), CreateConversion(), CreateConversion()),
            'i' => "n" + (random.Next(12) == 0 ? Pick("1.7", "-1.7", "16", "36", "255", "256") : $"{random.Next(-6, 12)}"),
            'o' => Pick("n0", "n1", "n2", "n4"),
            'b' => Pick("ttrue", "tfalse"),
            'n' => Pick("n", "n", "n", "n", "s") + CreateNumber(),
            'd' => "s"
                + Join(
                    5,
                    "0",
                    "1",
                    "9",
                    "f",
                    "z",
                    "0x",
                    ".",
                    "e",
                    "E",
                    "p",
                    "-",
                    "+",
                    " ",
                    "\0",
                    "inf",
                    "nan",
                    "18446744073709551615",
                    CreateNumber()
                ),
            'l' => $"t[{string.Join(',', Enumerable.Range(0, random.Next(6)).Select(_ => CreateJson(depth: 0)))}]",
            't' => "t" + CreateJson(depth: 3),
            'j' => "s"
                + Mutate(
                    CreateJson(depth: 3),
                    "{",
                    "}",
                    "[",
                    "]",
                    ",",
                    ":",
                    "\"",
                    "\\",
                    "\\u",
                    "\\ud83d",
                    " ",
                    "-",
                    "+",
                    ".",
                    "0x",
                    "e",
                    "n",
                    "t",
                    "inf",
                    "\0"
                ),
            'm' => "m" + CreateMessagePack(depth: 3),
            'k' => "s"
                + Mutate(CreateMessagePack(depth: 2) + CreateMessagePack(depth: 1), $"{(char)random.Next(256)}", "\xc0", "\0"),
            'y' => "s"
                + Join(
                    4,
                    "<",
                    ">",
                    "!",
                    "!4",
                    "!3",
                    " ",
                    "b",
                    "B",
                    "h",
                    "H",
                    "i",
                    "I",
                    "i3",
                    "I5",
                    "I9",
                    "i33",
                    "l",
                    "L",
                    "T",
                    "f",
                    "d",
                    "x",
                    "c",
                    "c0",
                    "c2",
                    "s",
                    "q"
                ),
            _ => CreateArgument(Pick('s', 'n')),
        };

    private string CreateConversion() =>
        "%"
        + Join(2, "", "", "-", "+", " ", "#", "0")
        + Pick("", "", "5", "12", "123")
        + Pick("", "", ".", ".0", ".2", ".20")
        + Pick([.. "ddiuoxXcsssqeEffgGy%"]);

    private string CreateNumber() =>
        random.Next(7) switch
        {
            0 => Pick(
                "0",
                "-0.0",
                "0.5",
                "2.5",
                "-2.5",
                "0.125",
                "1e14",
                "1e15",
                "1e17",
                "1e-4",
                "1e-5",
                "1e308",
                "1e999",
                "-1e999"
            ),
            1 => $"{random.Next(-300, 300)}",
            2 => $"{random.NextInt64() >> random.Next(63)}",
            3 => Format(Math.Pow(2, random.Next(66)) * Pick(1, -1) + random.Next(-1, 2)),
            4 => Format(Math.Round(random.NextDouble() * 1000, random.Next(8))),
            _ => Format((random.NextDouble() - 0.5) * Math.Pow(10, random.Next(-20, 22))),
        };

    private string CreateJson(int depth) =>
        random.Next(depth > 0 ? 7 : 3) switch
        {
            0 => CreateNumber(),
            1 =>
                $"\"{Join(4, "a", "b", "/", "\\n", "\\\"", "\\\\", "\\/", "\\u0000", "\\u00e9", "\\ud83d\\ude00", "\x7f", "\xff", "\t")}\"",
            2 => Pick("true", "false", "null", "1", "\"\""),
            3 or 4 => $"[{string.Join(Pick(",", ", "), Enumerable.Range(0, random.Next(4)).Select(_ => CreateJson(depth - 1)))}]",
            _ =>
                $"{{{string.Join(',', Enumerable.Range(0, random.Next(4)).Select(_ => $"\"{Pick("a", "b", "c", "")}\":{CreateJson(depth - 1)}"))}}}",
        };

    private string CreateMessagePack(int depth)
    {
        var count = random.Next(4);
        return random.Next(depth > 0 ? 7 : 4) switch
        {
            0 => Pick("\x01", "\x7f", "\xff", "\xc2", "\xc3", "\xa0", "\xcc\xff", "\xd0\x80"),
            1 => Pick(
                "\xcd" + CreateBytes(2),
                "\xce" + CreateBytes(4),
                "\xcf" + CreateBytes(8),
                "\xd2" + CreateBytes(4),
                "\xd3" + CreateBytes(8)
            ),
            2 => Pick("\xca\x41" + CreateBytes(3), "\xcb\x40" + CreateBytes(7)),
            3 => Pick($"{(char)(0xa0 + count)}", $"\xd9{(char)count}") + CreateBytes(count),
            4 => (char)(0x90 + count) + string.Concat(Enumerable.Range(0, count).Select(_ => CreateMessagePack(depth - 1))),
            _ => (char)(0x80 + count)
                + string.Concat(
                    Enumerable
                        .Range(0, count)
                        .Select(_ => Pick("\x01", "\x02", "\x03", "\x09", "\xa1k", "\xff") + CreateMessagePack(depth - 1))
                ),
        };
    }

    private string CreateBytes(int count) => string.Concat(Enumerable.Range(0, count).Select(_ => (char)random.Next(256)));

    private string Mutate(string text, params string[] insertions)
    {
        var start = random.Next(text.Length + 1);
        var end = Math.Min(text.Length, start + random.Next(3));
        return random.Next(3) == 0 ? text : text[..start] + Join(1, insertions) + text[end..];
    }

    private static string Format(double number) => number.ToString("R", CultureInfo.InvariantCulture);

    private string Join(int maxCount, params string[] parts) => string.Concat(random.GetItems(parts, random.Next(maxCount + 1)));

    private T Pick<T>(params T[] choices) => choices[random.Next(choices.Length)];
}
