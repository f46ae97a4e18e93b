using System.Collections;
using System.Reflection;
using System.Text;
using Firecloud.Protocol.Model;

namespace Firecloud.Tests.Wire;

/// <summary>Formats messages as text, so that tests can compare them.</summary>
internal static class MessageText
{
    /// <summary>
    /// Formats all fields of a message, including private fields, so that a comparison reveals any field that the codec omits.
    /// </summary>
    public static string Format(object? value) =>
        value switch
        {
            null => "null",
            byte[] bytes => Convert.ToHexString(bytes),
            Key key => "key " + Convert.ToHexString(key.Span),
            string or Enum or bool => $"{value}",
            IFormattable number => number.ToString(null, null),
            IEnumerable list => $"[{string.Join("; ", list.Cast<object>().Select(Format))}]",
            _ => Fields(value),
        };

    private static string Fields(object value)
    {
        var text = new StringBuilder(value.GetType().Name);
        foreach (var field in value.GetType().GetFields(BindingFlags.Instance | BindingFlags.NonPublic | BindingFlags.Public))
        {
            text.Append($" {field.Name}={Format(field.GetValue(value))}");
        }
        return $"({text})";
    }
}
