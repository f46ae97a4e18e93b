using Firecloud.Protocol.Collections;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Streams;

/// <summary>The trimming options of XADD and XTRIM.</summary>
internal sealed class StreamTrim
{
    public const string Syntax = $"MAXLEN | MINID [= | ~] threshold [LIMIT count] {StreamArguments.PolicySyntax}";
    public const string Difference =
        "`~` removes multiples of 100 entries, or all entries, up to LIMIT. LIMIT has no default. "
        + "ACKED stops after it has skipped 1,000 pending entries of one group.";

    // Trimming in steps lets the oldest leaf remain a page, so that most commits do not rewrite it.
    private const int ApproximateStep = 100;

    private long? _maxLength;
    private StreamId? _minId;
    private long? _limit;
    private bool _isApproximate;
    private ReferencePolicy? _policy;

    private bool HasStrategy => _maxLength is not null || _minId is not null;

    /// <summary>Reads the next option, or returns false if it is not a trimming option.</summary>
    public bool TryReadOption(StreamArguments arguments)
    {
        if (_policy is null && arguments.TryReadPolicy() is { } policy)
        {
            _policy = policy;
            return true;
        }
        if (arguments.TryRead("LIMIT", 1))
        {
            _limit = arguments.ReadAtLeast(0, StreamErrors.NegativeLimit);
            return true;
        }
        var isByLength = arguments.TryRead("MAXLEN", 1);
        if (!isByLength && !arguments.TryRead("MINID", 1))
            return false;
        arguments.Require(!HasStrategy, StreamErrors.TwoStrategies);
        _isApproximate = !arguments.TryRead("=", 1) && arguments.TryRead("~", 1);
        if (isByLength)
            _maxLength = arguments.ReadAtLeast(0, StreamErrors.NegativeLength);
        else
            _minId = arguments.ReadId();
        return true;
    }

    public void Validate(StreamArguments arguments, bool needsStrategy)
    {
        arguments.Require(HasStrategy || _limit is null or 0, StreamErrors.LimitWithoutStrategy);
        arguments.Require(HasStrategy || !needsStrategy, StreamErrors.NoStrategy);
        arguments.Require(_isApproximate || _limit is null, StreamErrors.ExactWithLimit);
    }

    /// <summary>Trims a stream, and returns the number of removed entries.</summary>
    public long Apply(StreamTree stream)
    {
        var end = _minId is { } id ? stream.CountBefore(id) : stream.Length;
        var count = _minId is not null ? end : Math.Max(0, stream.Length - (_maxLength ?? long.MaxValue));
        if (_isApproximate && count < stream.Length)
            count -= count % ApproximateStep;
        if (_limit > 0)
            count = Math.Min(count, _limit.Value);
        return count == 0 ? 0 : new StreamRemoval(stream, _policy ?? ReferencePolicy.Keep).Trim(count, end);
    }
}
