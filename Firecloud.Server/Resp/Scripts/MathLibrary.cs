using System.Buffers.Binary;
using System.Globalization;
using System.Numerics;
using System.Text;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>Implements Lua 5.1's math library and the LuaBitOp library, which operates on signed 32-bit integers.</summary>
internal static class MathLibrary
{
    private const double RadiansPerDegree = Math.PI / 180;

    // Adding this constant (2^52 + 2^51) rounds a double to the nearest integer, and leaves that integer in the low mantissa
    // bits.
    private const double RoundingBias = 6755399441055744.0;

    public static readonly LuaFunction[] Functions =
    [
        Unary("abs", Math.Abs),
        Unary("acos", Math.Acos),
        Unary("asin", Math.Asin),
        Unary("atan", Math.Atan),
        Unary("ceil", Math.Ceiling),
        Unary("cos", Math.Cos),
        Unary("cosh", Math.Cosh),
        Unary("deg", x => x / RadiansPerDegree),
        Unary("exp", Math.Exp),
        Unary("floor", Math.Floor),
        Unary("log", Math.Log),
        Unary("log10", Math.Log10),
        Unary("rad", x => x * RadiansPerDegree),
        Unary("sin", Math.Sin),
        Unary("sinh", Math.Sinh),
        Unary("sqrt", Math.Sqrt),
        Unary("tan", Math.Tan),
        Unary("tanh", Math.Tanh),
        Binary("atan2", Math.Atan2),
        Binary("fmod", (x, y) => x % y),
        Binary("mod", (x, y) => x % y),
        Binary("pow", Math.Pow),
        Binary("ldexp", (x, y) => Math.ScaleB(x, (int)LuaNumbers.Truncate(y))),
        Fold("math", "max", (lua, i) => lua.GetNumber(i), (x, y) => y > x ? y : x),
        Fold("math", "min", (lua, i) => lua.GetNumber(i), (x, y) => y < x ? y : x),
        new("math", "modf", Split),
        new("math", "frexp", SplitExponent),
        new("math", "random", Draw),
        new("math", "randomseed", Seed),
        new("bit", "tobit", lua => lua.Push(GetBits(lua, 1))),
        new("bit", "bnot", lua => lua.Push(~GetBits(lua, 1))),
        new("bit", "bswap", lua => lua.Push(BinaryPrimitives.ReverseEndianness(GetBits(lua, 1)))),
        new("bit", "tohex", ToHex),
        Fold("bit", "band", (lua, i) => GetBits(lua, i), (x, y) => (int)x & (int)y),
        Fold("bit", "bor", (lua, i) => GetBits(lua, i), (x, y) => (int)x | (int)y),
        Fold("bit", "bxor", (lua, i) => GetBits(lua, i), (x, y) => (int)x ^ (int)y),
        Shift("lshift", (x, n) => x << n),
        Shift("rshift", (x, n) => x >>> n),
        Shift("arshift", (x, n) => x >> n),
        Shift("rol", (x, n) => (int)BitOperations.RotateLeft((uint)x, n)),
        Shift("ror", (x, n) => (int)BitOperations.RotateRight((uint)x, n)),
    ];

    private static LuaFunction Unary(string name, Func<double, double> apply) =>
        new("math", name, lua => lua.Push(apply(lua.GetNumber(1))));

    private static LuaFunction Binary(string name, Func<double, double, double> apply) =>
        new("math", name, lua => lua.Push(apply(lua.GetNumber(1), lua.GetNumber(2))));

    private static LuaFunction Shift(string name, Func<int, int, int> apply) =>
        new("bit", name, lua => lua.Push(apply(GetBits(lua, 1), GetBits(lua, 2))));

    private static LuaFunction Fold(
        string library,
        string name,
        Func<LuaStack, int, double> get,
        Func<double, double, double> combine
    )
    {
        return new(library, name, Run, IsRestartable: true);

        int Run(LuaStack lua)
        {
            var result = get(lua, 1);
            for (var i = 2; i <= lua.Count; i++)
                result = combine(result, get(lua, i));
            return lua.Push(result);
        }
    }

    private static int GetBits(LuaStack lua, int position) =>
        (int)BitConverter.DoubleToInt64Bits(lua.GetNumber(position) + RoundingBias);

    private static int ToHex(LuaStack lua)
    {
        var bits = GetBits(lua, 1);
        long digits = lua.Count < 2 ? 8 : GetBits(lua, 2);
        var text = bits.ToString(digits < 0 ? "X8" : "x8", CultureInfo.InvariantCulture);
        return lua.Push(Encoding.ASCII.GetBytes(text[^(int)Math.Min(Math.Abs(digits), 8)..]));
    }

    private static int Split(LuaStack lua)
    {
        var number = lua.GetNumber(1);
        var whole = Math.Truncate(number);
        var fraction = double.IsInfinity(number) ? 0 : number - whole;
        lua.Push(whole);
        lua.Push(double.CopySign(fraction, number));
        return 2;
    }

    private static int SplitExponent(LuaStack lua)
    {
        var number = lua.GetNumber(1);
        var exponent = number != 0 && double.IsFinite(number) ? Math.ILogB(number) + 1 : 0;
        return lua.Push(Math.ScaleB(number, -exponent)) + lua.Push(exponent);
    }

    private static int Draw(LuaStack lua)
    {
        if (lua.Count is 0 or > 2)
            return lua.Count == 0 ? lua.Push(lua.Random.NextDouble()) : throw new LuaErrorException("wrong number of arguments");
        double low = lua.Count == 1 ? 1 : lua.GetInteger(1);
        double high = lua.GetInteger(lua.Count);
        return low <= high
            ? lua.Push(Math.Floor(lua.Random.NextDouble() * (high - low + 1)) + low)
            : throw lua.BadArgument(lua.Count, "interval is empty");
    }

    private static int Seed(LuaStack lua)
    {
        lua.Random = new Random(lua.GetInteger(1).GetHashCode());
        return 0;
    }
}
