using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Watch;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol;

/// <summary>Drives the watch hub of member 3. The test supplies the responses of all members.</summary>
internal sealed class WatchHubHarness
{
    private readonly WatchHub _hub;

    public WatchHubHarness(Rules rules, long bytes = 1 << 20)
        : this(rules, new WatchLimits(bytes)) { }

    public WatchHubHarness(Rules rules, WatchLimits limits)
    {
        _hub = new WatchHub(Make.Configuration(), 3, limits, new Random(1), rules);
        _hub.SetReachable([0, 1, 2, 3]);
    }

    public WatchHub Hub => _hub;

    public long NowMs { get; set; } = 10_000;

    public IReadOnlyList<Key> Gets
    {
        get
        {
            _hub.OnTick(NowMs);
            _hub.Flush(NowMs);
            var gets = _hub.KeysToRead.ToArray();
            _hub.KeysToRead.Clear();
            return gets;
        }
    }

    /// <summary>
    /// Starts a watch, supplies an empty change log response from every member, and returns the first response to the watcher.
    /// </summary>
    public WatchResponse StartWatch()
    {
        Assert.Null(Send(new WatchRequest([], 0, 0, null)));
        for (var member = 0; member < 4; member++)
            RespondWithChanges(member, 10 + (ulong)member, after: 0, ageMs: 5000);
        return TakeResponse()!;
    }

    public void RespondWithChanges(int member, ulong log, long after, long ageMs, params Change[] changes) =>
        _hub.OnChangesResponse(
            new ChangesResponse(member, 1, ulong.MaxValue, log, ageMs, after, changes, IsCaughtUp: true),
            NowMs
        );

    public void CompleteGet(Key key, RecordVersion version, string value)
    {
        _ = Gets;
        var result = new OperationResult(ResultKind.Done)
        {
            Outcome = Outcome.Applied,
            Version = version,
            Chosen = version,
            Value = System.Text.Encoding.UTF8.GetBytes(value),
        };
        _hub.OnReadCompleted(key, result, NowMs);
    }

    public object? SendAndTakeRawResponse(WatchRequest request, Requester from = default)
    {
        _hub.OnRequest(request, new ReplyTarget(this), NowMs, from);
        var response = _hub.Responses.LastOrDefault().Response;
        _hub.Responses.Clear();
        return response;
    }

    public WatchResponse? Send(WatchRequest request)
    {
        _hub.OnRequest(request, new ReplyTarget(this), NowMs);
        return TakeResponse();
    }

    public WatchResponse? SendNext(WatchResponse last) => Send(new WatchRequest([], last.Channel, last.UpTo, last.Token));

    public WatchResponse? TakeResponse()
    {
        NowMs += 100;
        _hub.Flush(NowMs);
        var response = (WatchResponse?)_hub.Responses.LastOrDefault().Response;
        _hub.Responses.Clear();
        return response;
    }
}
