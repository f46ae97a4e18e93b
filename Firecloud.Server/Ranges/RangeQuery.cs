using System.Globalization;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;

namespace Firecloud.Server.Ranges;

/// <summary>The key range that a RESP or HTTP client has specified. An option that the client omitted is null.</summary>
internal sealed record RangeQuery
{
    public byte[]? Prefix { get; init; }

    /// <summary>Gets the inclusive lower bound.</summary>
    public byte[]? Start { get; init; }

    /// <summary>Gets the exclusive upper bound.</summary>
    public byte[]? End { get; init; }

    /// <summary>Gets the maximum number of keys, as the text that the client sent.</summary>
    public byte[]? Limit { get; init; }

    public byte[]? Cursor { get; init; }

    public bool IsReverse { get; init; }

    private KeyInterval Interval => Prefix is null ? new(Start ?? [], End) : KeyInterval.ForPrefix(Prefix);

    /// <summary>Validates the options.</summary>
    /// <param name="defaultLimit">The limit to use if the client has specified none.</param>
    /// <param name="maxLimit">The highest limit that the client may specify.</param>
    /// <param name="remaining">The part of the range that follows the cursor.</param>
    /// <param name="limit">The maximum number of keys.</param>
    /// <returns>An error message, or null if the options are valid.</returns>
    public string? Validate(long defaultLimit, long maxLimit, out KeyInterval remaining, out long limit)
    {
        remaining = Interval;
        limit = defaultLimit;
        if (Prefix is not null && (Start ?? End) is not null)
            return "A range cannot have both a prefix and a start or end. Specify either the prefix or the bounds.";
        if (remaining.ValidationError is { } error)
            return error;
        if (Limit is not null && !TryParseLimit(maxLimit, out limit))
        {
            var text = Encoding.UTF8.GetString(Limit.AsSpan(0, Math.Min(Limit.Length, 32)));
            var allowed = maxLimit == UserRanges.NoLimit ? "of at least 1" : $"from 1 to {maxLimit}";
            return $"The limit is '{text}', but it must be an integer {allowed}.";
        }
        if (RangeCursor.Parse(remaining, IsReverse, Cursor is null ? null : Encoding.Latin1.GetString(Cursor)) is not { } rest)
            return RangeCursor.Error;
        remaining = rest;
        return null;
    }

    /// <summary>Returns the cursor that continues with the remaining part of the range, or null if no part remains.</summary>
    public string? FormatCursor(KeyInterval? remaining) => RangeCursor.Format(Interval, IsReverse, remaining);

    /// <summary>Returns why a user with write access may not delete the keys with a prefix, or null if the user may.</summary>
    public static string? GetDeletionDenial(Principal user, byte[] prefix, RespSettings settings, int database = 0) =>
        !user.CanSeeAnyKeyWithPrefix(prefix) ? $"User {user.Name} has no permission to access keys with this prefix."
        : prefix.Length > 0 || database > 0 ? null
        : user.Level < AccessLevel.Admin
            ? $"An empty prefix deletes all keys, which requires admin rights, but user {user.Name} does not have them. "
                + "Specify a prefix."
        : !settings.AllowsFlush
            ? "An empty prefix deletes all keys, which is disabled. Specify a prefix, or set firecloud.resp.allow-flushall = on "
                + "for this node."
        : null;

    private bool TryParseLimit(long maxLimit, out long limit) =>
        long.TryParse(Limit, NumberStyles.None, CultureInfo.InvariantCulture, out limit) && limit >= 1 && limit <= maxLimit;
}
