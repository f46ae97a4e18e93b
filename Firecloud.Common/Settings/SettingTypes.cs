using System.Globalization;
using Akka.Configuration;
using Akka.Configuration.Hocon;

namespace Firecloud.Common.Settings;

/// <summary>Checks that each setting has the same shape (section, list or single value) as its default.</summary>
/// <remarks>
/// Akka's getters convert silently: a string read as a list yields an empty list, and a list read as a string yields null. Either
/// result would silently disable a security setting. This class checks only the shape; the code that reads a setting validates
/// its content, such as number formats and ranges.
/// </remarks>
internal static class SettingTypes
{
    private const string Hidden = "***";
    private const int MaxSubstitutionDepth = 16;

    private enum Shape
    {
        Missing,
        Null,
        Scalar,
        List,
        Section,
        Mixed,
    }

    /// <summary>Checks the type of each configured setting against its default. Settings without a default are ignored.</summary>
    /// <param name="actual">The configuration to check.</param>
    /// <param name="reference">The defaults.</param>
    /// <param name="path">The path of both configurations, or an empty string for the root.</param>
    /// <exception cref="ConfigurationException">A setting has the wrong type.</exception>
    public static void Check(Config actual, Config reference, string path = "")
    {
        if (actual.Root is { } root && GetShape(root) != Shape.Missing)
            Check(root, reference.Root, path);
    }

    /// <summary>Returns the value at a path, or null if there is none. The path must not contain quoted segments.</summary>
    public static HoconValue? Find(Config config, string path) =>
        path.Split('.').Aggregate((HoconValue?)config.Root, (value, key) => value?.GetObject()?.GetKey(key));

    /// <summary>Returns true if the value is a list, including an empty list.</summary>
    public static bool IsList(HoconValue? value) => value is not null && GetShape(value) == Shape.List;

    /// <summary>
    /// Returns the items of a list. Omits the empty placeholder item that Akka's parser creates for <c>[ ]</c>.
    /// </summary>
    public static List<HoconValue> GetItems(HoconValue? list) =>
        list is null
            ? []
            : [.. GetElements(list).OfType<HoconArray>().SelectMany(a => a).Where(v => GetShape(v) != Shape.Missing)];

    /// <summary>
    /// Returns the items of a list as strings. The list must have been validated by <see cref="Check(Config, Config, string)"/>.
    /// </summary>
    public static List<string> GetStrings(Config config, string path) =>
        [.. GetItems(Find(config, path)).Select(v => v.GetString())];

    /// <summary>Creates the error for a value of the wrong type. The message never contains a secret.</summary>
    private static ConfigurationException CreateMismatchError(string path, HoconValue value, string expected)
    {
        var isSensitive = path[(path.LastIndexOf('.') + 1)..] is "secret" or "secrets" or "client-secrets" or "users";
        return new ConfigurationException($"{path} = {SecretText.Redact(Format(value, isSensitive))}: expected {expected}.");
    }

    private static void Check(HoconValue actual, HoconValue reference, string path)
    {
        var shape = GetShape(actual);
        switch (GetShape(reference))
        {
            case Shape.Section when shape == Shape.Section:
                foreach (var (key, value) in actual.GetObject().Items)
                {
                    if (reference.GetObject().GetKey(key) is { } referenceValue)
                        Check(value, referenceValue, path.Length == 0 ? key : $"{path}.{key}");
                }
                break;
            case Shape.Section:
                throw CreateMismatchError(path, actual, "a section, written as { name = value }");
            case Shape.List when shape != Shape.List || !GetItems(actual).TrueForAll(item => IsValidItem(item, path)):
                throw CreateMismatchError(path, actual, "a list of single values, written as [\"first\", \"second\"]");
            case Shape.Scalar when shape != Shape.Scalar:
                throw CreateMismatchError(path, actual, DescribeScalar(reference.GetString()));
        }
    }

    // A list item must be a single value. The only exception is client-secrets, whose items may be objects with a name and a
    // secret.
    private static bool IsValidItem(HoconValue item, string path) =>
        GetShape(item) == Shape.Scalar
        || (GetShape(item) == Shape.Section && path.EndsWith(".client-secrets", StringComparison.Ordinal));

    private static string DescribeScalar(string example) =>
        example.Split(' ') switch
        {
            ["on" or "off"] => "on or off",
            [var number] when IsNumber(number) => $"a number, for example {example}",
            [var number, "ms" or "s" or "m" or "h" or "d"] when IsNumber(number) => $"a duration, for example {example}",
            [var number, _] when IsNumber(number) => $"a size, for example {example}",
            _ => "a string",
        };

    private static bool IsNumber(string text) => long.TryParse(text, CultureInfo.InvariantCulture, out _);

    private static Shape GetShape(HoconValue value)
    {
        var elements = GetElements(value).ToList();
        if (elements.Count == 0)
            return Shape.Missing;
        if (elements.TrueForAll(e => e is HoconLiteral))
            return value.GetString() is null ? Shape.Null : Shape.Scalar;
        elements.RemoveAll(IsWhitespace);
        return elements.TrueForAll(e => e is HoconArray) ? Shape.List
            : elements.TrueForAll(e => e is HoconObject) && value.IsObject() ? Shape.Section
            : Shape.Mixed;
    }

    private static bool IsWhitespace(IHoconElement element) => element is HoconLiteral l && string.IsNullOrWhiteSpace(l.Value);

    // Returns the elements of a value with its substitutions expanded. The depth limit leaves a cyclic substitution unexpanded,
    // so that the value is classified as Shape.Mixed instead of causing infinite recursion.
    private static IEnumerable<IHoconElement> GetElements(HoconValue value, int depth = 0) =>
        value.Values.SelectMany(element =>
            element is HoconSubstitution { ResolvedValue: { } resolved } && depth < MaxSubstitutionDepth
                ? GetElements(resolved, depth + 1)
                : [element]
        );

    private static string Format(HoconValue value, bool hide, int depth = 0) =>
        GetShape(value) switch
        {
            Shape.Missing => "(no value)",
            Shape.Null => "null",
            Shape.Scalar => hide ? Hidden : (value.GetString() is { Length: > 0 } text ? text : "\"\""),
            _ when depth > MaxSubstitutionDepth => "…",
            _ => string.Join(
                ' ',
                GetElements(value)
                    .Where(element => !IsWhitespace(element))
                    .Select(element =>
                        element switch
                        {
                            HoconArray list => $"[{string.Join(", ", list.Select(item => Format(item, hide, depth + 1)))}]",
                            HoconLiteral literal => hide ? Hidden : literal.Value,
                            HoconSubstitution substitution => $"${{{substitution.Path}}}",
                            _ => "{…}",
                        }
                    )
            ),
        };
}
