using System.Diagnostics.CodeAnalysis;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Entries;

/// <summary>A lock to which keys can be attached.</summary>
internal interface IAttachmentTarget
{
    /// <summary>Returns the attachment of this holder. From then on, the release of the lock removes the attached keys.</summary>
    Attachment UseAttachment();
}

/// <summary>A write that attaches its key to a lock. Only a transaction that also registers the key may execute it.</summary>
internal sealed record AttachedOperation : Operation
{
    [SetsRequiredMembers]
    public AttachedOperation(Operation write, Attachment attachment)
        : base(write)
    {
        Attachment = attachment;
        ExpiresAt = attachment.Mark;
    }

    public Attachment Attachment { get; }
}
