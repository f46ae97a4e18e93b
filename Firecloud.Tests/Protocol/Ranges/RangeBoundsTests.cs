// Tests the types that describe which keys a range read covers: KeyInterval, RangeScope and RangeCursor.
using CsCheck;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Ranges;

public class RangeBoundsTests
{
    private static readonly byte[] Alphabet = [0x00, 0x01, 0xFF];

    // All byte strings of up to three bytes from the alphabet, in ascending order.
    private static readonly byte[][] Keys = [.. Extend([], 3)];
    private static readonly byte[][] ShortKeys = [.. Extend([], 2)];
    private static readonly Gen<byte[]> Bounds = Gen.Int[0, ShortKeys.Length - 1].Select(i => ShortKeys[i]);
    private static readonly Gen<KeyInterval> Intervals = Gen.Select(Bounds, Bounds, Gen.Int[0, 3])
        .Select((start, end, choice) => new KeyInterval(start, choice == 0 ? null : end));

    private static readonly KeyInterval Users = KeyInterval.ForPrefix(Make.Bytes("user:"));

    [Fact]
    public void ForPrefix_contains_exactly_the_keys_with_the_prefix() =>
        Assert.All(Keys, prefix =>
            Assert.Equal(Keys.Where(key => key.AsSpan().StartsWith(prefix)), KeysOf(KeyInterval.ForPrefix(prefix)))
        );

    [Fact]
    public void Intersect_returns_the_common_keys_or_null_when_there_are_none() =>
        Gen.Select(Intervals, Intervals)
            .Sample(
                (a, b) =>
                {
                    var common = KeysOf(a).Intersect(KeysOf(b)).ToArray();
                    Assert.Equal(common, KeysOf(a.Intersect(b)));
                    Assert.Equal(common.Length == 0, a.Intersect(b) is null);
                },
                iter: 2000
            );

    [Fact]
    public void After_returns_exactly_the_keys_that_follow_a_key_in_read_order() =>
        Gen.Select(Intervals, Bounds, Gen.Bool)
            .Sample(
                (interval, bound, isReverse) =>
                    Assert.Equal(
                        KeysOf(interval).Where(key => key.AsSpan().SequenceCompareTo(bound) * (isReverse ? -1 : 1) > 0),
                        KeysOf(interval.After(bound, isReverse))
                    ),
                iter: 2000
            );

    [Fact]
    public void KeyInterval_is_invalid_only_when_its_end_precedes_its_start()
    {
        Assert.Null(new KeyInterval([0x61], [0x61]).ValidationError);
        Assert.Null(new KeyInterval([0x61], null).ValidationError);
        var error = new KeyInterval([0x62], [0x61]).ValidationError;
        Assert.Contains("('a') precedes its start ('b')", error, StringComparison.Ordinal);
    }

    [Fact]
    public void KeyInterval_distinguishes_an_empty_end_from_no_end()
    {
        Assert.Equal(KeyInterval.All, new KeyInterval([], null));
        Assert.NotEqual(KeyInterval.All, new KeyInterval([], []));
    }

    [Fact]
    public void RangeScope_yields_each_allowed_key_once_and_in_order() =>
        Gen.Select(Bounds.Array[0, 4], Intervals, Gen.Bool)
            .Sample(
                (prefixes, interval, isReverse) =>
                {
                    var allowed = KeysOf(interval)
                        .Where(k => prefixes.Length == 0 || prefixes.Any(p => k.AsSpan().StartsWith(p)));
                    var parts = GetParts(new RangeScope(prefixes), interval, isReverse);
                    Assert.Equal(allowed, (isReverse ? parts.Reverse() : parts).SelectMany(KeysOf));
                },
                iter: 2000
            );

    [Theory, InlineData(""), InlineData("\0"), InlineData("\0firecloud\0"), InlineData("\0firecloud\0lock")]
    public void RangeScope_excludes_the_reserved_keys_for_any_prefix(string prefix) =>
        Assert.All(GetParts(new RangeScope([Make.Bytes(prefix)]), KeyInterval.All, false), part =>
            Assert.Null(part.Intersect(ReservedKeys.Interval))
        );

    [Fact]
    public void Cursor_restores_the_remaining_interval() =>
        Gen.Select(Intervals, Bounds, Gen.Bool)
            .Sample(
                (interval, key, isReverse) =>
                {
                    foreach (var remaining in new[] { interval.After(key, isReverse), interval.Intersect(interval) })
                    {
                        var cursor = RangeCursor.Format(interval, isReverse, remaining);
                        Assert.Equal(remaining is null, cursor is null);
                        Assert.Equal(remaining ?? interval, RangeCursor.Parse(interval, isReverse, cursor));
                    }
                },
                iter: 2000
            );

    [Fact]
    public void Cursor_is_rejected_by_a_read_with_another_interval_or_direction()
    {
        var cursor = RangeCursor.Format(Users, false, Users.After("user:5"u8, false));
        Assert.Null(RangeCursor.Parse(Users, true, cursor));
        Assert.Null(RangeCursor.Parse(KeyInterval.All, false, cursor));
        Assert.Null(RangeCursor.Parse(Users with { End = null }, false, cursor));
    }

    [Fact]
    public void Cursor_cannot_widen_the_interval_even_when_its_checksum_is_forged() =>
        Assert.Equal(Users, RangeCursor.Parse(Users, false, RangeCursor.Format(Users, false, KeyInterval.All)));

    [Theory, InlineData("user:5"), InlineData("user:55"), InlineData("user:555")]
    public void Cursor_is_rejected_when_it_is_truncated_or_any_character_is_changed(string key)
    {
        var cursor = RangeCursor.Format(Users, false, Users.After(Make.Bytes(key), false))!;
        for (var i = 0; i < cursor.Length; i++)
        {
            Assert.Null(RangeCursor.Parse(Users, false, cursor[..i]));
            foreach (var other in "ABCQgw019-_+/=% \0\u00e9\u0141\ud800".Where(c => c != cursor[i]))
                Assert.Null(RangeCursor.Parse(Users, false, $"{cursor[..i]}{other}{cursor[(i + 1)..]}"));
        }
    }

    [Fact]
    public void Cursor_parser_returns_null_for_arbitrary_text() =>
        Gen.String[Gen.Char["AAAAAAAAAABQgw9-_=% \n"], 0, 30]
            .Sample(text => RangeCursor.Parse(Users, false, text) is null, iter: 50_000);

    private static IEnumerable<byte[]> Extend(byte[] prefix, int length) =>
        length == 0 ? [prefix] : Alphabet.SelectMany(next => Extend([.. prefix, next], length - 1)).Prepend(prefix);

    private static IEnumerable<byte[]> KeysOf(KeyInterval? interval) => Keys.Where(key => interval?.Contains(key) == true);

    private static IEnumerable<KeyInterval> GetParts(RangeScope scope, KeyInterval? interval, bool isReverse)
    {
        while (scope.GetFirstPart(interval, isReverse) is { } part)
        {
            yield return part;
            interval = interval!.After(part, isReverse);
        }
    }
}
