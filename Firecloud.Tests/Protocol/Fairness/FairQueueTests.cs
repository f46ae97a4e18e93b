using Firecloud.Protocol.Fairness;
using Xunit;

namespace Firecloud.Tests.Protocol.Fairness;

public sealed class FairQueueTests
{
    private readonly FairQueue<char> _queue = new();

    [Fact]
    public void Queue_serves_principals_equally_even_if_one_has_more_request_flows()
    {
        Enqueue(new Flow("many"), "aa");
        Enqueue(new Flow("many"), "bb");
        Enqueue(new Flow("one"), "xyz");
        Assert.Equal("axbyazb", Drain());
    }

    [Fact]
    public void Cheap_items_overtake_an_expensive_item_but_do_not_starve_it()
    {
        Enqueue(new Flow("large"), "L", cost: 4);
        Enqueue(new Flow("small"), "abcdef");
        Assert.Equal("abcLdef", Drain());
    }

    [Fact]
    public void EnqueueFirst_overtakes_only_the_items_of_the_same_principal()
    {
        Enqueue(new Flow("other"), "xy");
        Enqueue(new Flow("user"), "ab");
        _queue.EnqueueFirst("user", '!', 1);
        Assert.Equal("x!yab", Drain());
    }

    [Fact]
    public void RemoveAll_keeps_the_order_and_the_cost_of_the_remaining_items()
    {
        Enqueue(new Flow("user"), "a1b");
        Enqueue(new Flow("user"), "2");
        Enqueue(new Flow("other"), "3");
        Assert.Equal("123", string.Concat(_queue.RemoveAll(char.IsDigit).Order()));
        Assert.Equal((2, 2L, 2L, 0L), (_queue.Count, _queue.Cost, _queue.GetCost("user"), _queue.GetCost("other")));
        Assert.Equal("ab", Drain());
    }

    private void Enqueue(Flow flow, string items, long cost = 1)
    {
        foreach (var item in items)
            _queue.Enqueue(flow, item, cost);
    }

    private string Drain()
    {
        var items = new List<char>();
        while (_queue.TryDequeue(out var item))
            items.Add(item);
        Assert.Equal(0, _queue.Cost);
        return string.Concat(items);
    }
}
