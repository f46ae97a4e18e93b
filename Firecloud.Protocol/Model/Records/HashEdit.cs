using System.Buffers;
using System.Globalization;
using System.Text;

namespace Firecloud.Protocol.Model;

/// <summary>
/// Applies field changes to a hash value. The stored fields and the changed fields are both sorted by name, so they are merged in
/// a single pass.
/// </summary>
internal static class HashEdit
{
    // The extra bytes reserved for the result of an increment, so that the output buffer rarely needs to grow.
    private const int MaxSumBytes = 32;

    /// <summary>Returns true if the change modifies the fields of a hash.</summary>
    public static bool IsHashChange(UpdateChange change) => change is >= UpdateChange.HashSet and <= UpdateChange.HashAddDecimal;

    /// <summary>Validates the fields of a hash change. Returns an error message, or null if the fields are valid.</summary>
    /// <param name="change">The kind of hash change.</param>
    /// <param name="fields">The fields to change, encoded as a hash value.</param>
    public static string? Validate(UpdateChange change, ReadOnlySpan<byte> fields)
    {
        if (!HashValue.IsWellFormed(fields))
            return $"The {change} operation requires at least one field.";
        if (change is UpdateChange.HashSet or UpdateChange.HashRemove)
            return null;
        var reader = new HashFields(fields);
        reader.MoveNext();
        var isNumber = change switch
        {
            UpdateChange.HashAdd => Operation.TryReadNumber(reader.Value, out _),
            UpdateChange.HashAddDecimal => Decimals.TryRead(reader.Value, out _),
            _ => true,
        };
        return !isNumber ? $"The {change} operation requires a numeric field value."
            : reader.MoveNext() ? $"The {change} operation accepts only one field."
            : null;
    }

    /// <summary>Applies a field change to a hash and produces the new hash value.</summary>
    /// <param name="change">The kind of hash change.</param>
    /// <param name="before">The current hash value, or null if the key does not exist.</param>
    /// <param name="fields">The fields to change, encoded as a hash value.</param>
    /// <param name="after">The resulting hash value, or null if no fields remain.</param>
    /// <param name="number">The number of added or removed fields, or the sum for <see cref="UpdateChange.HashAdd"/>.</param>
    /// <returns><see cref="Outcome.Applied"/>, or the reason why the hash is unchanged.</returns>
    public static Outcome Apply(
        UpdateChange change,
        byte[]? before,
        ReadOnlySpan<byte> fields,
        out byte[]? after,
        out long number
    )
    {
        after = null;
        number = 0;
        // Only the fields from the first to the last change are merged. The others are copied as two blocks.
        var output = new ArrayBufferWriter<byte>(fields.Length + MaxSumBytes);
        var old = new HashFields(before);
        var edits = new HashFields(fields);
        var hasOld = old.MoveNext();
        int? prefixBytes = null;
        while (edits.MoveNext())
        {
            if (prefixBytes is null)
            {
                old.Find(edits.Name);
                hasOld = old.RemainingBytes > 0;
                prefixBytes = (before?.Length ?? 0) - old.RemainingBytes;
            }
            for (; hasOld && old.Name.SequenceCompareTo(edits.Name) < 0; hasOld = old.MoveNext())
                HashValue.WriteField(output, old.Name, old.Value);
            var fieldExists = hasOld && old.Name.SequenceEqual(edits.Name);
            switch (change)
            {
                case UpdateChange.HashSet:
                    number += fieldExists ? 0 : 1;
                    HashValue.WriteField(output, edits.Name, edits.Value);
                    break;
                case UpdateChange.HashSetAbsent when fieldExists:
                    return Outcome.NotMatched;
                case UpdateChange.HashSetAbsent:
                    number = 1;
                    HashValue.WriteField(output, edits.Name, edits.Value);
                    break;
                case UpdateChange.HashRemove:
                    number += fieldExists ? 1 : 0;
                    break;
                default:
                    if (Sum(change, fieldExists ? old.Value.ToArray() : null, edits.Value.ToArray(), out number) is not { } sum)
                        return Outcome.NotANumber;
                    HashValue.WriteField(output, edits.Name, sum);
                    break;
            }
            if (fieldExists)
                hasOld = old.MoveNext();
        }
        if (change == UpdateChange.HashRemove && number == 0)
            return Outcome.NotMatched;
        ReadOnlySpan<byte> stored = before;
        byte[] merged = [.. stored[..(prefixBytes ?? 0)], .. output.WrittenSpan, .. stored[^old.RemainingBytes..]];
        after = merged.Length > 0 ? merged : null;
        return Outcome.Applied;
    }

    private static byte[]? Sum(UpdateChange change, byte[]? value, byte[] addend, out long number)
    {
        number = 0;
        if (change == UpdateChange.HashAddDecimal)
            return Decimals.TryAdd(value, addend, out var sum) ? sum : null;
        Operation.TryReadNumber(addend, out var delta);
        return Operation.TryAdd(value, delta, out number)
            ? Encoding.ASCII.GetBytes(number.ToString(CultureInfo.InvariantCulture))
            : null;
    }
}
