namespace Firecloud.Protocol.Wire;

/// <summary>The names of a node's actors under <c>/user</c>, which are used to address messages.</summary>
internal static class ActorNames
{
    /// <summary>The name of the node's root actor, which is the parent of the other actors.</summary>
    public const string Node = "firecloud";

    /// <summary>The name of the actor that receives client requests.</summary>
    public const string Clients = "clients";

    /// <summary>The name of the actor that hosts the replica. Only peers with the members' secret can reach it.</summary>
    public const string Replica = "replica";

    /// <summary>The name of the actor that hosts the coordinator. Only peers with the members' secret can reach it.</summary>
    public const string Coordinator = "coordinator";

    /// <summary>The name of the actor that serves range reads. Only peers with the members' secret can reach it.</summary>
    public const string Ranges = "ranges";

    /// <summary>The name of the actor that executes admin commands. Only peers with the members' secret can reach it.</summary>
    public const string Master = "master";

    /// <summary>The name of the actor that deletes the idle commit slots of transactions.</summary>
    public const string SlotCleaner = "slot-cleaner";
    public const string AttachmentCleaner = "attachment-cleaner";

    /// <summary>The name of the actor that deletes unreachable B-tree pages.</summary>
    public const string PageCollector = "page-collector";

    public const string Evictor = "evictor";
}
