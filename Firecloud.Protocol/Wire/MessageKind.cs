namespace Firecloud.Protocol.Wire;

/// <summary>The message type of a frame. The numbers are on the wire and never change. 6, 7 and 24 are unused.</summary>
internal enum MessageKind : byte
{
    /// <summary><see cref="Protocol.ReplicaRequest"/>.</summary>
    ReplicaRequest = 1,

    /// <summary><see cref="Protocol.ReplicaAnswer"/>.</summary>
    ReplicaAnswer = 2,

    /// <summary><see cref="RequestBatch"/>.</summary>
    Requests = 3,

    /// <summary><see cref="ReplyBatch"/>.</summary>
    Replies = 4,

    /// <summary><see cref="AnnouncementBatch"/>.</summary>
    Announcements = 5,

    /// <summary><see cref="StatusRequest"/>.</summary>
    StatusRequest = 8,

    /// <summary><see cref="StatusReply"/>.</summary>
    StatusReply = 9,

    /// <summary><see cref="ConfigurationRequest"/>.</summary>
    ConfigurationRequest = 10,

    /// <summary><see cref="ConfigurationReply"/>.</summary>
    ConfigurationReply = 11,

    /// <summary><see cref="Protocol.LifeQuestion"/>.</summary>
    LifeQuestion = 12,

    /// <summary><see cref="Protocol.LifeAnswer"/>.</summary>
    LifeAnswer = 13,

    /// <summary><see cref="Protocol.LifeAnnouncement"/>.</summary>
    LifeAnnouncement = 14,

    /// <summary><see cref="Protocol.LifeNoted"/>.</summary>
    LifeNoted = 15,

    /// <summary><see cref="Protocol.StateQuestion"/>.</summary>
    StateQuestion = 16,

    /// <summary><see cref="Protocol.StateChunk"/>.</summary>
    StateChunk = 17,

    /// <summary><see cref="Protocol.TreeQuestion"/>.</summary>
    TreeQuestion = 18,

    /// <summary><see cref="Protocol.TreeAnswer"/>.</summary>
    TreeAnswer = 19,

    /// <summary><see cref="Protocol.VersionsQuestion"/>.</summary>
    VersionsQuestion = 20,

    /// <summary><see cref="Protocol.VersionsAnswer"/>.</summary>
    VersionsAnswer = 21,

    /// <summary><see cref="Protocol.RecordsQuestion"/>.</summary>
    RecordsQuestion = 22,

    /// <summary><see cref="Protocol.RecordsAnswer"/>.</summary>
    RecordsAnswer = 23,

    /// <summary><see cref="AdminRequest"/>.</summary>
    AdminRequest = 25,

    /// <summary><see cref="AdminReply"/>.</summary>
    AdminReply = 26,

    /// <summary><see cref="Protocol.ScanQuestion"/>.</summary>
    ScanQuestion = 27,

    /// <summary><see cref="Protocol.ScanAnswer"/>.</summary>
    ScanAnswer = 28,

    /// <summary><see cref="Protocol.RefreshRequest"/>.</summary>
    RefreshRequest = 29,

    /// <summary><see cref="Protocol.Hello"/>.</summary>
    Hello = 30,

    /// <summary><see cref="Protocol.Welcome"/>.</summary>
    Welcome = 31,

    /// <summary><see cref="Protocol.ConfigurationNews"/>.</summary>
    ConfigurationNews = 32,

    /// <summary><see cref="Protocol.ConfigurationQuestion"/>.</summary>
    ConfigurationQuestion = 33,

    /// <summary><see cref="MemberRequest"/>.</summary>
    MemberRequest = 34,

    /// <summary><see cref="Protocol.KeysQuestion"/>.</summary>
    KeysQuestion = 35,

    /// <summary><see cref="Protocol.KeysAnswer"/>.</summary>
    KeysAnswer = 36,

    /// <summary><see cref="Protocol.ChangesQuestion"/>.</summary>
    ChangesQuestion = 37,

    /// <summary><see cref="Protocol.ChangesAnswer"/>.</summary>
    ChangesAnswer = 38,

    /// <summary><see cref="Protocol.WatchQuestion"/>.</summary>
    WatchQuestion = 39,

    /// <summary><see cref="Protocol.WatchAnswer"/>.</summary>
    WatchAnswer = 40,
}
