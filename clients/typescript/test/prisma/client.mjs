// Exports Prisma from this folder's packages, for the tests beside it.

export { PrismaPg } from "@prisma/adapter-pg";
export { PrismaClient } from "@prisma/client";
