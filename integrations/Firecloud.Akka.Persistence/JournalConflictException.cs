namespace Firecloud.Persistence;

/// <summary>
/// The cause of a failed write or recovery if another incarnation of the entity has changed its history. Akka stops the actor,
/// and the next incarnation recovers the stored history.
/// </summary>
/// <param name="message">The error message.</param>
public sealed class JournalConflictException(string message) : Exception(message);
