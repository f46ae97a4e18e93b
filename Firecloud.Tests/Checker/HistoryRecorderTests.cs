// Tests that the history recorder assigns unique, ordered timestamps under concurrency and accepts only one result per call.
using Firecloud.TestSupport.Checker;
using Xunit;

namespace Firecloud.Tests.Checker;

public class HistoryRecorderTests
{
    [Fact]
    public async Task Recorder_produces_a_linearizable_history_when_threads_share_a_lock_protected_value()
    {
        var recorder = new HistoryRecorder();
        var gate = new Lock();
        string? value = null;
        await Task.WhenAll(
            Enumerable
                .Range(1, 8)
                .Select(client =>
                    Task.Run(() =>
                    {
                        for (var i = 0; i < 200; i++)
                        {
                            if (i % 2 == 0)
                            {
                                var text = $"{client}.{i}";
                                var put = recorder.Call(Operation.PutReturningOld(client, "k", text));
                                string? old;
                                lock (gate)
                                    (old, value) = (value, text);
                                recorder.Return(put, Response.WithPreviousValue(old));
                            }
                            else
                            {
                                var get = recorder.Call(Operation.Get(client, "k"));
                                string? current;
                                lock (gate)
                                    current = value;
                                recorder.Return(get, Response.Read(current));
                            }
                        }
                    })
                )
        );
        var history = recorder.ToHistory();
        Assert.Equal(1600, history.Count);
        Assert.Equal(3200, history.SelectMany(o => new[] { o.Call, o.Return }).Distinct().Count());
        var result = LinearizabilityChecker.Check(history);
        Assert.True(result.IsOk, result.Text);
    }

    [Fact]
    public void Recorder_reports_an_unknown_outcome_for_a_call_that_has_not_returned()
    {
        var recorder = new HistoryRecorder();
        recorder.Call(Operation.Put(1, "k", "a").At(7, 8, Response.Written()));
        var operation = Assert.Single(recorder.ToHistory());
        Assert.Equal((1L, Operation.Never, Response.Unknown), (operation.Call, operation.Return, operation.Response));
    }

    [Fact]
    public void Recorder_rejects_a_second_result_for_a_call_and_keeps_the_first()
    {
        var recorder = new HistoryRecorder();
        var call = recorder.Call(Operation.Get(1, "k"));
        recorder.Return(call, Response.Read("a"));
        Assert.Throws<InvalidOperationException>(() => recorder.Return(call, Response.Read("b")));
        Assert.Equal("a", Assert.Single(recorder.ToHistory()).Response.Value);
    }

    [Fact]
    public void HistoryVersion_is_ordered_lexicographically_by_its_fields()
    {
        HistoryVersion[] ascending =
        [
            default,
            new(1, 0, 0, 0, 9),
            new(1, 1, 0, 0, 8),
            new(1, 1, 1, 0, 7),
            new(1, 1, 1, 1, 6),
            new(1, 1, 1, 1, 7),
            new(2, 0, 0, 0, 0),
        ];
        for (var i = 0; i < ascending.Length; i++)
        {
            for (var j = 0; j < ascending.Length; j++)
            {
                var (a, b) = (ascending[i], ascending[j]);
                Assert.Equal(i.CompareTo(j), a.CompareTo(b));
                Assert.Equal(i < j, a < b);
                Assert.Equal(i > j, a > b);
                Assert.Equal(i <= j, a <= b);
                Assert.Equal(i >= j, a >= b);
            }
        }
    }
}
