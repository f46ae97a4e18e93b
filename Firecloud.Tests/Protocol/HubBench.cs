using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

/// <summary>Drives the watch hub of member 3. The test supplies the responses of all members.</summary>
internal sealed class HubBench
{
    private readonly WatchHub _hub;

    public HubBench(Rules rules, long bytes = 1 << 20)
    {
        _hub = new WatchHub(Make.Configuration(), 3, new WatchLimits(bytes), new Random(1), rules);
        _hub.SetReachable(15);
    }

    public WatchHub Hub => _hub;

    public long NowMs { get; set; } = 10_000;

    public IReadOnlyList<Key> Gets
    {
        get
        {
            _hub.OnTick(NowMs);
            _hub.Flush(NowMs);
            var gets = _hub.Gets.ToArray();
            _hub.Gets.Clear();
            return gets;
        }
    }

    /// <summary>Starts the first watcher after all members have responded.</summary>
    public WatchAnswer Begin()
    {
        Assert.Null(Ask(new WatchQuestion([], 0, 0, null)));
        for (var member = 0; member < 4; member++)
            Answer(member, 10 + (ulong)member, after: 0, ageMs: 5000);
        return Take()!;
    }

    public void Answer(int member, ulong log, long after, long ageMs, params Change[] changes) =>
        _hub.OnChanges(new ChangesAnswer(member, 1, ulong.MaxValue, log, ageMs, after, changes, IsAll: true), NowMs);

    public void Got(Key key, EntryVersion version, string value)
    {
        _ = Gets;
        var result = new OperationResult(ResultKind.Done)
        {
            Outcome = Outcome.Applied,
            Version = version,
            Chosen = version,
            Value = System.Text.Encoding.UTF8.GetBytes(value),
        };
        _hub.OnGot(key, result, NowMs);
    }

    public object? AskAnything(WatchQuestion question, Requester from = default)
    {
        _hub.OnQuestion(question, this, NowMs, from);
        var answer = _hub.Answers.LastOrDefault().Answer;
        _hub.Answers.Clear();
        return answer;
    }

    public WatchAnswer? Ask(WatchQuestion question)
    {
        _hub.OnQuestion(question, this, NowMs);
        return Take();
    }

    public WatchAnswer? GoOn(WatchAnswer last) => Ask(new WatchQuestion([], last.Channel, last.UpTo, last.Token));

    public WatchAnswer? Take()
    {
        NowMs += 100;
        _hub.Flush(NowMs);
        var answer = (WatchAnswer?)_hub.Answers.LastOrDefault().Answer;
        _hub.Answers.Clear();
        return answer;
    }
}
