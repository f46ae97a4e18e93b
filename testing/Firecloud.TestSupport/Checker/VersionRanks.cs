// The partial order of operations that follows from the versions in their responses.
//
// In every valid order, reported versions never decrease, and the write of a version precedes the reads of that version. An
// operation that reports a version can therefore be placed only after all completed operations with a lower rank. The model would
// eventually reject the other orders too, so this pruning changes only the running time. If all responses carry versions, almost
// no search remains.
namespace Firecloud.TestSupport.Checker;

internal sealed class VersionRanks
{
    private const int Unranked = -1;
    private readonly int[] _rank; // The position of each operation in version order (its rank).

    // The number of operations that are not linearized yet, indexed by the operations' rank when sorted by version.
    private readonly int[] _unplacedCounts;
    private int _lowestOpenRank; // The lowest position in version order that still has operations to linearize.

    public VersionRanks(IReadOnlyList<Operation> operations, bool enabled)
    {
        _rank = new int[operations.Count];
        Array.Fill(_rank, Unranked);
        var groups = Enumerable
            .Range(0, enabled ? operations.Count : 0)
            .Where(i => operations[i].ReportedVersion is not null)
            .GroupBy(i =>
                (Version: operations[i].ReportedVersion!.Value, Order: RegisterModel.AlwaysWrites(operations[i]) ? 0 : 1)
            )
            .OrderBy(g => g.Key.Version)
            .ThenBy(g => g.Key.Order)
            .ToList();
        _unplacedCounts = new int[groups.Count];
        for (var rank = 0; rank < groups.Count; rank++)
        {
            foreach (var i in groups[rank])
                _rank[i] = rank;
            _unplacedCounts[rank] = groups[rank].Count();
        }
    }

    public bool CanPlaceNext(int operation) => _rank[operation] == Unranked || _rank[operation] == _lowestOpenRank;

    public void Place(int operation)
    {
        var rank = _rank[operation];
        if (rank == Unranked)
            return;
        _unplacedCounts[rank]--;
        while (_lowestOpenRank < _unplacedCounts.Length && _unplacedCounts[_lowestOpenRank] == 0)
            _lowestOpenRank++;
    }

    public void Unplace(int operation)
    {
        var rank = _rank[operation];
        if (rank == Unranked)
            return;
        _unplacedCounts[rank]++;
        _lowestOpenRank = Math.Min(_lowestOpenRank, rank);
    }
}
