namespace Firecloud.Client;

/// <summary>Specifies what has become of one write of a batch that has failed.</summary>
public enum WriteOutcome
{
    /// <summary>The write did not take effect and never will. It is safe to retry.</summary>
    NotApplied = 0,

    /// <summary>The write took effect exactly once.</summary>
    Applied = 1,

    /// <summary>The write may have taken effect or may still take effect, at most once.</summary>
    Unknown = 2,
}
