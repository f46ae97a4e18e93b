using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Coordinator;

/// <summary>Refuses cache writes while the members that have space for them do not form a quorum.</summary>
internal sealed class CacheAdmission
{
    // A member repeats its CachesFull report at a shorter interval than this.
    private const int ReportLifetimeMs = 600;

    private readonly long[] _fullUntilMs = new long[Votes.MaxMembers];

    public void OnReport(CachesFull report, long nowMs) => _fullUntilMs[report.From] = nowMs + ReportLifetimeMs;

    public bool MustRefuse(Votes votes, MemberSet usable, long nowMs)
    {
        var withSpace = usable;
        foreach (var member in usable)
        {
            if (nowMs < _fullUntilMs[member])
                withSpace = withSpace.Without(member);
        }
        return withSpace != usable && !votes.IsQuorum(withSpace);
    }
}
