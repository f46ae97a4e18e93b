// The call and return events of the operations that are not linearized yet, in time order (Wing and Gong 1993).
//
// The events form a doubly linked list that is stored in arrays. Removing and restoring an operation take constant time, but
// operations must be restored in reverse order. An operation can be linearized next if its call precedes the first return.
namespace Firecloud.TestSupport.Checker;

internal sealed class EventList
{
    private const int Head = 0;
    private readonly int[] _next;
    private readonly int[] _previous;
    private readonly long[] _time;
    private readonly int _count;

    /// <param name="operations">The completed operations, ordered by call time.</param>
    public EventList(IReadOnlyList<Operation> operations)
    {
        _count = operations.Count;
        var end = 2 * _count + 1;
        (_next, _previous, _time) = (new int[end + 1], new int[end + 1], new long[end + 1]);
        for (var i = 0; i < _count; i++)
        {
            (_time[CallOf(i)], _time[ReturnOf(i)]) = (operations[i].Call, operations[i].Return);
        }
        // Calls sort before returns, so that operations with equal times in hand-written histories count as concurrent.
        var order = Enumerable.Range(1, 2 * _count).OrderBy(n => _time[n]).ThenBy(IsReturn).ToList();
        _time[end] = Operation.Never;
        var last = Head;
        foreach (var node in order.Append(end))
        {
            (_next[last], _previous[node]) = (node, last);
            last = node;
        }
    }

    public int First => _next[Head];

    public int Next(int node) => _next[node];

    public long Time(int node) => _time[node];

    public bool IsCall(int node) => node >= 1 && node <= _count;

    /// <summary>Returns the index of the operation that a call event belongs to.</summary>
    public static int OperationAt(int callNode) => callNode - 1;

    public static int CallOf(int operation) => operation + 1;

    public void Lift(int operation)
    {
        Unlink(CallOf(operation));
        Unlink(ReturnOf(operation));
    }

    public void Unlift(int operation)
    {
        Link(ReturnOf(operation));
        Link(CallOf(operation));
    }

    private int ReturnOf(int operation) => operation + 1 + _count;

    private bool IsReturn(int node) => node > _count;

    private void Unlink(int node) => (_next[_previous[node]], _previous[_next[node]]) = (_next[node], _previous[node]);

    private void Link(int node) => (_next[_previous[node]], _previous[_next[node]]) = (node, node);
}
